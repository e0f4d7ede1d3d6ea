name: site
services:
  site:
    image: localhost/shop:@RELEASE@
    command: [ledger]
    environment: {STEPPE_FAULTS_SITE_NAME: "@SITE@", GATE: "@GATE@"}
    x-steppe:
      routes: [{host: site.test, port: 80}]
