"""Cluster health: what is wrong, which members it concerns, and what to do about it.

Nothing here runs until someone asks. The asking node then queries the members for their reports, and combines them with
its own member list and catalog. Causes are examined before their symptoms, so that each cause gives one finding.

    finding            the kinds of problem, with their severity and advice
    causes             the causes that call for more specific advice
    report             what a member says about itself, and its encoding
    self_check         the problems that a node can see on its own
    survey             collecting and caching the reports
    waves              whom to ask first in a large cluster
    outages            noticing members that keep going down
    reachability       dead datacenters, failed, flapping and unreachable members, and faulty paths
    dial_only          missing gateways, and services at private addresses
    packet_loss        the notes that say where probes are being lost
    rejected_hosts     the note about hosts that lack the cluster key
    differences        settings and clocks that should agree
    datacenters        the note that lists them
    tally, services    counting and judging the instances of each service
    service_findings   what to say about them
    status             the verdict, and the metric
"""
