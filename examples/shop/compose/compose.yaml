name: shop

services:
  web:
    image: nginx
    restart: always
    ports: ["80"]
    deploy:
      replicas: 2
    configs:
      - source: page
        target: /usr/share/nginx/html/index.html

  worker:
    image: busybox
    restart: always
    command:
      - sh
      - -c
      - |
        test -s /run/secrets/db-password && echo "the password is there"
        while true; do
          echo "redis: $$(printf 'PING\r\nQUIT\r\n' | nc -w 2 redis 6379 | head -1)"
          nc -w 2 db 5432 </dev/null && echo "db: reachable"
          sleep 5
        done
    secrets: [db-password]
    depends_on:
      redis:
        condition: service_started
      db:
        condition: service_healthy

  redis:
    image: redis
    restart: always

  db:
    image: postgres:17
    restart: always
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD} # from .env
    volumes:
      - data:/var/lib/postgresql/data
    healthcheck:
      test: pg_isready -h localhost -U postgres
      interval: 5s

volumes:
  data:

secrets:
  db-password:
    environment: DB_PASSWORD

configs:
  page:
    file: index.html
