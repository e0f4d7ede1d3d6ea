name: Rails
when: '{{.Has "bin/rails"}}'
has-assets: '{{and (.Has "package.json") (.Uses "jsbundling-rails" "cssbundling-rails" "webpacker" "shakapacker" "vite_rails")}}'
after-build: |
  RUN mkdir -p tmp/pids log
  {{if .Has "app/assets"}}RUN SECRET_KEY_BASE=unused bundle exec rails assets:precompile{{end}}
start: bundle exec rails server --binding 0.0.0.0 --port $PORT
secrets: SECRET_KEY_BASE=hex
database: '{{if .Uses "pg"}}postgres{{else if .Uses "mysql2" "trilogy"}}mariadb{{end}}'
migration: '{{if .Has "config/database.yml"}}bundle exec rails db:migrate{{end}}'
sqlite: '{{and (.Uses "sqlite3") (not (.Part "database"))}}'
