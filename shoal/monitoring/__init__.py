"""The files that `shoal config monitoring` writes for Prometheus, Alertmanager and Grafana.

`alerts.yml`, `alertmanager.yml` and `grafana.json` are the same for every cluster. Read the modules in this order:

    survey      asks an agent what Prometheus needs to know about its cluster
    discovery   finds addresses that outlive any one host
    shared_name finds the name to verify if the agents share one certificate
    files       the content of each file
    directory   writes the files, and keeps those that the user has edited
    next_steps  what the user still has to do
"""
