name: shop
services:
  shop:
    image: localhost/shop:@RELEASE@
    command: [ledger]
    restart: always
    environment:
      PASSWORD: secret-of-shop
      STEPPE_FAULTS_SITE_NAME: "@SITE@"
      GATE: "@GATE@"
    labels:
      release: "@RELEASE@"
      traefik.enable: "true"
      traefik.http.routers.shop.rule: Host(`shop.test`)
      traefik.http.services.shop.loadbalancer.server.port: "80"
    volumes: [data:/data, log:/log]
volumes:
  data: {name: shop-data}
  log: {name: shop-log}
