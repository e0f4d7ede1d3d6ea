name: Rails
when: '{{.Has "bin/rails"}}'
has-assets: '{{and (.Has "package.json") (.Uses "jsbundling-rails" "cssbundling-rails" "webpacker" "shakapacker" "vite_rails")}}'
after-build: |
  RUN mkdir -p tmp/pids log
  {{if and (.Part "pipeline") (not (.Has "public/assets/.*manifest*.json" "public/assets/manifest-*.json"))}}
  RUN SECRET_KEY_BASE=unused SECRET_KEY_BASE_DUMMY=1 {{with .Part "no-database"}}{{.}} {{end}}bundle exec rails assets:precompile
  {{end}}
pipeline: |
  {{$classic := or (not (.Has "Gemfile.lock")) (.Part "locked" | match `^(?:sprockets-rails|propshaft)$`)}}
  {{or (and $classic (.Has "app/assets")) (.Uses "webpacker" "shakapacker" "vite_rails")}}
# Rails reads its settings of the database in the build too, and does not connect.
no-database: |
  {{if .Uses "pg"}}DATABASE_URL=postgresql://127.0.0.1/none
  {{else if .Uses "trilogy"}}DATABASE_URL=trilogy://127.0.0.1/none
  {{else if .Uses "mysql2"}}DATABASE_URL=mysql2://127.0.0.1/none
  {{end}}
# Rails 8 keeps its cache, queue and cable in databases of their own, and DATABASE_URL is only that of the primary one.
further-databases: |
  {{$production := .Code "config/database.yml" | match `^production:.*\n((?:(?: .*)?\n)*)`}}
  {{if and (.Uses "pg") (match `^  primary:` $production) (not (match `\b(?:url|host):` $production))}}
  {{range matches `^  (cache|queue|cable):` $production}} {{.}}{{end}}
  {{end}}
before-build: |
  {{with .Part "further-databases"}}
  COPY <<'END' /etc/databases.rb
  %w[{{.}}].each { |name| ENV["#{name.upcase}_DATABASE_URL"] ||= ENV["DATABASE_URL"]&.sub(/(?=\?|\z)/, "_#{name}") }
  END
  ENV RUBYOPT=-r/etc/databases.rb
  {{end}}
# A release command could not reach the file of SQLite.
start: '{{if and (.Part "sqlite") (.Has "db/*schema.rb" "db/migrate")}}bundle exec rails db:prepare && {{end}}bundle exec rails server --binding 0.0.0.0 --port $PORT'
secrets: SECRET_KEY_BASE=hex
database: '{{if .Uses "pg"}}postgres{{else if .Uses "mysql2" "trilogy"}}mariadb{{end}}'
migration: '{{if .Part "further-databases"}}bundle exec rails db:prepare{{else if .Has "config/database.yml" "db/migrate"}}bundle exec rails db:migrate{{end}}'
sqlite: '{{and (.Uses "sqlite3") (not (.Part "database"))}}'
