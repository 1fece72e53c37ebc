# Three servers on one machine; see container.md in the manual.

x-server: &server
  image: holdfast
  command: start
  privileged: true
  init: true
  restart: unless-stopped
  stop_grace_period: 690s # to save workspaces

services:
  server1:
    <<: *server
    container_name: holdfast1
    environment:
      HOLDFAST_NAME: server1
      HOLDFAST_ADVERTISE: 10.77.77.11:7700
      HOLDFAST_JOIN_TOKEN_FILE: /join/token
      HOLDFAST_INIT: "1"
    networks: { default: { ipv4_address: 10.77.77.11 } }
    ports: ["127.0.0.1:7701:7700", "127.0.0.1:7701:7700/udp"]
    volumes: ["server1:/var/lib/holdfast", "join:/join:ro"]

  server2:
    <<: *server
    container_name: holdfast2
    environment:
      HOLDFAST_NAME: server2
      HOLDFAST_ADVERTISE: 10.77.77.12:7700
      HOLDFAST_JOIN_TOKEN_FILE: /join/token
    networks: { default: { ipv4_address: 10.77.77.12 } }
    ports: ["127.0.0.1:7702:7700", "127.0.0.1:7702:7700/udp"]
    volumes: ["server2:/var/lib/holdfast", "join:/join:ro"]
    depends_on: { invite: { condition: service_completed_successfully } }

  server3:
    <<: *server
    container_name: holdfast3
    environment:
      HOLDFAST_NAME: server3
      HOLDFAST_ADVERTISE: 10.77.77.13:7700
      HOLDFAST_JOIN_TOKEN_FILE: /join/token
    networks: { default: { ipv4_address: 10.77.77.13 } }
    ports: ["127.0.0.1:7703:7700", "127.0.0.1:7703:7700/udp"]
    volumes: ["server3:/var/lib/holdfast", "join:/join:ro"]
    depends_on: { invite: { condition: service_completed_successfully } }

  # Asks the first server once for a token that admits the other two.
  invite:
    image: holdfast
    entrypoint:
      - sh
      - -c
      - |
        for try in $$(seq 60); do
          [ -e /join/token ] && exit
          holdfast token create --role node --uses 2 --token-out /join/token || sleep 2
        done
        exit 1
    network_mode: none
    volumes: ["server1:/var/lib/holdfast", "join:/join"]
    depends_on: [server1]

networks:
  default:
    ipam: { config: [{ subnet: 10.77.77.0/24, ip_range: 10.77.77.128/25 }] }

volumes:
  server1:
  server2:
  server3:
  join:
