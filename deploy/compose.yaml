# Three nodes on one machine. From the repository root:
#     docker compose --file deploy/compose.yaml up --build --detach
#     docker compose --file deploy/compose.yaml exec n1 shoal members
name: shoal

x-node: &node
  image: shoal
  pull_policy: never # built by the `key` service
  restart: unless-stopped
  init: true # reaps orphans, so the agent need not fork to do that
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  healthcheck: # readiness, so that a node that the cluster rejects is unhealthy
    test: [CMD, shoal, health]
    interval: 10s
  depends_on:
    key:
      condition: service_completed_successfully
  environment:
    SHOAL_KEY_FILE: /keys/cluster.key
    SHOAL_JOIN: n1,n2,n3
    SHOAL_STOP_GRACE: 30s # time to recreate a container
    SHOAL_JOIN_REQUIRES_TOKEN: "true" # takes effect with SHOAL_ACL

services:
  key: # creates the cluster's key file on the first start
    image: shoal
    pull_policy: build
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    entrypoint: [sh, -c, "test -e /keys/cluster.key || exec shoal keys new /keys/cluster.key"]
    volumes: ["keys:/keys"]
    tmpfs: [/data] # otherwise the image's VOLUME leaves an anonymous volume behind
    healthcheck:
      disable: true

  n1:
    <<: *node
    hostname: n1
    volumes: ["n1:/data", "keys:/keys:ro"]

  n2:
    <<: *node
    hostname: n2
    volumes: ["n2:/data", "keys:/keys:ro"]

  n3:
    <<: *node
    hostname: n3
    volumes: ["n3:/data", "keys:/keys:ro"]

volumes:
  keys:
  n1:
  n2:
  n3:
