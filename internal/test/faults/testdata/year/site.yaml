name: site
services:
  site:
    image: localhost/shop:@RELEASE@
    command: [ledger]
    environment: {STEPPE_FAULTS_SITE: "@SITE@", GATE: "@GATE@"}
    x-steppe:
      routes: [{host: site.test, port: 80}]
