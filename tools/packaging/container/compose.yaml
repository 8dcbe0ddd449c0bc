# Three nodes on one machine. docs/guides/deployment.md#containers shows how to create the files in secrets/.
name: quorumlite

x-node: &node
  image: localhost/quorumlite:latest
  restart: unless-stopped
  stop_grace_period: 30s
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  secrets: [cluster-secret, users.json]

x-environment: &environment
  QUORUMLITE_LISTEN: 0.0.0.0:4002
  QUORUMLITE_PEERS: n1:4002,n2:4002,n3:4002
  QUORUMLITE_SECRET_FILE: /run/secrets/cluster-secret
  QUORUMLITE_HTTP_USERS: /run/secrets/users.json

services:
  n1:
    <<: *node
    environment:
      <<: *environment
      QUORUMLITE_NODE_ID: n1
      QUORUMLITE_ADVERTISE: n1:4002
      QUORUMLITE_HTTP_ADVERTISE: http://n1:4001
    ports: ["127.0.0.1:4001:4001"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    environment:
      <<: *environment
      QUORUMLITE_NODE_ID: n2
      QUORUMLITE_ADVERTISE: n2:4002
      QUORUMLITE_HTTP_ADVERTISE: http://n2:4001
    ports: ["127.0.0.1:4011:4001"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    environment:
      <<: *environment
      QUORUMLITE_NODE_ID: n3
      QUORUMLITE_ADVERTISE: n3:4002
      QUORUMLITE_HTTP_ADVERTISE: http://n3:4001
    ports: ["127.0.0.1:4021:4001"]
    volumes: ["n3:/data"]

volumes:
  n1:
  n2:
  n3:

secrets:
  cluster-secret:
    file: secrets/cluster-secret
  users.json:
    file: secrets/users.json
