name: Ruby
order: 20
when: '{{.Use "Gemfile.lock" "Gemfile"}}'
programs: bundle|ruby|rails
version:
  known: ["3.4", "3.3", "4.0", "3.2", "3.1", "3.0", "2.7"]
  tool: ruby
  variable: RUBY_VERSION
  own: [{file: .ruby-version}]
  ranges: [{file: Gemfile, match: '^\s*ruby[ (]+["'']((?:[^"'']|["''], *["''])*)'}, {file: Gemfile.lock, match: '^RUBY VERSION\s+ruby (\d+\.\d+)'}]
dependencies: '{{range matches `^\s*gem[ (]+["'']([\w-]+)` (.Code "Gemfile")}} {{.}}{{end}}'
ignore: .bundle vendor/bundle log/* tmp/cache tmp/pids/* config/master.key config/credentials/*.key
example: bundle exec ruby app.rb -p $PORT
start: |
  {{if not (.Has "config.ru")}}
  {{else if .Uses "puma"}}bundle exec puma --port $PORT
  {{else}}bundle exec rackup --host 0.0.0.0 --port $PORT
  {{end}}
