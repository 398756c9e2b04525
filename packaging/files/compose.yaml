# Three nodes on one machine, with TLS and authentication. In the directory of this file, run:
#
#   (umask 077 && echo "CONCH_SECRET=$(openssl rand -hex 32)" >>.env)
#   docker compose up --wait
#   docker compose exec n1 conch access app/web --hosts 127.0.0.1:7654,127.0.0.1:7655,127.0.0.1:7656
#
# Clients on the machine connect to 127.0.0.1:7654, :7655 and :7656. Other containers connect to n1:7654, n2:7654 and n3:7654.
name: conch

x-node: &node
  image: ${IMAGE:-conch:1.9.0}
  command: [serve, --rejoin]
  restart: unless-stopped
  stop_grace_period: 20s
  read_only: true
  cap_drop: [ALL]
  healthcheck: # The image has no shell and no curl.
    test: [CMD, conch, status, --check]
    interval: 5s
    start_period: 30s

x-environment: &environment
  CONCH_SECRET: ${CONCH_SECRET:?put the cluster secret into the file .env, as the top of compose.yaml shows}
  CONCH_DATA_DIR: /data/node
  CONCH_LISTEN_CLIENT: 0.0.0.0:7654
  CONCH_LISTEN_PEER: 0.0.0.0:7754
  CONCH_INITIAL_CLUSTER: n1=n1:7754,n2=n2:7754,n3=n3:7754
  CONCH_ALLOW_HOST: n1,n2,n3

services:
  n1:
    <<: *node
    environment:
      <<: *environment
      CONCH_NAME: n1
      CONCH_ADVERTISE_CLIENT: n1:7654
    ports: ["127.0.0.1:7654:7654"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    environment:
      <<: *environment
      CONCH_NAME: n2
      CONCH_ADVERTISE_CLIENT: n2:7654
    ports: ["127.0.0.1:7655:7654"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    environment:
      <<: *environment
      CONCH_NAME: n3
      CONCH_ADVERTISE_CLIENT: n3:7654
    ports: ["127.0.0.1:7656:7654"]
    volumes: ["n3:/data"]

volumes:
  n1:
  n2:
  n3:
