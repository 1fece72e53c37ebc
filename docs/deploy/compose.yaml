# Three servers on one machine; see start/container.md in the manual.

x-server: &server
  image: holdfast
  command: start
  privileged: true
  init: true
  restart: unless-stopped
  stop_grace_period: 690s # to save workspaces
  secrets: [server]

x-environment: &environment
  HOLDFAST_PEERS: server1:7700,server2:7700,server3:7700
  HOLDFAST_JOIN_SERVER_SECRET_FILE: /run/secrets/server

services:
  server1:
    <<: *server
    container_name: holdfast1
    environment:
      <<: *environment
      HOLDFAST_NAME: server1
      HOLDFAST_ADVERTISE: server1:7700
    ports: ["127.0.0.1:7701:7700", "127.0.0.1:7701:7700/udp"]
    volumes: ["server1:/var/lib/holdfast"]

  server2:
    <<: *server
    container_name: holdfast2
    environment:
      <<: *environment
      HOLDFAST_NAME: server2
      HOLDFAST_ADVERTISE: server2:7700
    ports: ["127.0.0.1:7702:7700", "127.0.0.1:7702:7700/udp"]
    volumes: ["server2:/var/lib/holdfast"]

  server3:
    <<: *server
    container_name: holdfast3
    environment:
      <<: *environment
      HOLDFAST_NAME: server3
      HOLDFAST_ADVERTISE: server3:7700
    ports: ["127.0.0.1:7703:7700", "127.0.0.1:7703:7700/udp"]
    volumes: ["server3:/var/lib/holdfast"]

secrets:
  server:
    file: ${HOME}/holdfast-server.secret

volumes:
  server1:
  server2:
  server3:
