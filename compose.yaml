# A demo: an encrypted cluster on one machine, whose web page is at http://127.0.0.1:7980. Start it with
# `docker compose up --detach`. docs/install.md has the other commands.

name: swim

x-agent: &agent
  image: swim-demo
  # The service `keygen` builds the image.
  pull_policy: never
  depends_on:
    keygen:
      condition: service_completed_successfully
  volumes:
    - key:/run/secrets:ro

services:
  # Makes the cluster's key at the first start, and exits.
  keygen:
    image: swim-demo
    build: .
    # Otherwise Compose would keep the first image after the sources have changed.
    pull_policy: build
    network_mode: none
    volumes:
      - key:/var/lib/swim
    working_dir: /var/lib/swim
    entrypoint: [sh, -c, "test -s key || (umask 077 && swim keygen > key)"]

  # The agent that serves the page. The page has no password, so only this machine may reach it.
  web:
    <<: *agent
    command: [agent, -node=web, -encrypt-file=/run/secrets/key, -retry-join=agent, "-metrics-addr=:7980",
              -web-host=127.0.0.1, -web-host=localhost]
    ports:
      - 127.0.0.1:7980:7980

  # The other agents. Each has the ID of its container as its name.
  agent:
    <<: *agent
    command: [agent, -encrypt-file=/run/secrets/key, -retry-join=web]
    deploy:
      replicas: 3

volumes:
  key:
