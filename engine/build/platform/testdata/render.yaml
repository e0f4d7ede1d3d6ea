x-python: &python
  runtime: python
  buildCommand: ./build.sh
  startCommand: overruled
services:
  - type: web
    name: shop
    startCommand: gunicorn shop.wsgi
    <<: *python
    preDeployCommand: |
      ./manage.py migrate
    healthCheckPath: /up
    numInstances: 3
    disk: {name: media, mountPath: /opt/render/project/src/media}
    envVars:
      - fromGroup: common
      - {key: DEBUG, value: False}
      - {key: PORT, value: 10000}
      - {key: TOKEN, sync: false}
      - {key: DATABASE_URL, fromDatabase: {name: db, property: connectionString}}
      - {key: PGHOST, fromDatabase: {name: db, property: host}}
      - {key: DB_USER, fromDatabase: {name: db, property: user}}
      - {key: STATS_URL, fromDatabase: {name: stats, property: connectionString}}
  - <<: *python
    type: worker
    name: shop-Mail_Queue
    startCommand: celery worker
    envVars:
      - {key: ROLE, value: hunter2}
      - {key: BROKER, fromService: {type: keyvalue, name: cache, property: connectionString}}
  - {type: keyvalue, name: cache, ipAllowList: []}
  - {type: cron, name: report}
  - {type: web, name: docs, rootDir: docs}
databases:
  - name: db
  - name: stats
envVarGroups:
  - name: common
    envVars:
      - {key: DEBUG, value: True}
      - {key: PYTHON_VERSION, value: 3.10}
      - {key: SECRET_KEY, generateValue: true}
