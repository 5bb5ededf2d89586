# The site of docs/ and of the pages beside it. `make docs` builds it into site/, where index.html opens from the disk.
site_name: Shoal
site_description: A cluster-membership node. Who is alive, who failed and who left, with no server in the middle.
docs_dir: docs
site_dir: site
use_directory_urls: false
strict: true
hooks: [tests/pages/site.py]

theme:
  name: material
  font: false  # the system's fonts: a page asks no other host
  logo: icon.svg
  favicon: icon.svg
  features: [navigation.sections, navigation.top, navigation.footer, content.code.copy, search.highlight]
  palette:
    - media: "(prefers-color-scheme)"
      toggle: {icon: material/brightness-auto, name: Light}
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: white
      accent: teal
      toggle: {icon: material/weather-sunny, name: Dark}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: black
      accent: teal
      toggle: {icon: material/weather-night, name: As the system}

plugins: [offline, search]

markdown_extensions:
  - tables
  - attr_list
  - toc: {permalink: true}
  - pymdownx.highlight: {use_pygments: true}
  - pymdownx.superfences

validation:
  nav: {omitted_files: warn, not_found: warn}
  links: {not_found: warn, anchors: warn, unrecognized_links: warn, absolute_links: warn}

not_in_nav: |
  design/*.md

nav:
  - Shoal: index.md
  - Quickstart: quickstart.md
  - Concepts: concepts.md
  - Coming from Serf or Consul: coming-from.md
  - Operate:
      - Machines: machines.md
      - Keys, peers, licenses: keys.md
      - Containers and packages: deploy.md
      - Upgrade and back up: upgrade.md
      - Services: services.md
      - Tuning: tuning.md
      - Limits and sizing: limits.md
      - Tokens: tokens.md
      - Metrics and alerts: metrics.md
      - Troubleshooting: troubleshooting.md
      - Security: security.md
  - Develop:
      - In a program: embedding.md
      - HTTP: http.md
      - Simulate: simulations.md
  - Reference:
      - Settings: settings.md
      - Commands: commands.md
      - Changes: changelog.md
  - Inside:
      - Architecture: architecture.md
      - Protocol: protocol.md
      - Performance: performance.md
      - Design notes: design/README.md
      - Extend: extending.md
      - Contributing: contributing.md
