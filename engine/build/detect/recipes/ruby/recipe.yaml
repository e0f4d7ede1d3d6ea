name: Ruby
order: 20
when: '{{.Use "Gemfile.lock" "Gemfile"}}'
programs: bundle|ruby|rails
version:
  tool: ruby
  variable: RUBY_VERSION
  own: [{file: .ruby-version}]
  ranges: [{file: Gemfile, match: '^\s*ruby[ (]+["'']((?:[^"'']|["''], *["''])*)'}, {file: Gemfile.lock, match: '^RUBY VERSION\s+ruby (\d+\.\d+)'}]
# The last images of these versions have Debian 11 or older.
has-old-debian: '{{match `^(?:[12]\b|3\.0\b|3\.1\.[0-3]$|3\.2\.[01]$)` .Version}}'
dependencies: '{{range matches `^\s*gem[ (]+["'']([\w-]+)` (.Code "Gemfile")}} {{.}}{{end}}'
# All gems, also those that others depend on.
locked: |
  {{range print (.Read "Gemfile.lock" | matches `^    ([\w-]+) \(`) " " (.Part "dependencies") | matches `[\w-]+`}}
  {{.}}
  {{end}}
# An expression for the directory of a gem inside the project.
local-gem: (?:\bpath:|:path *=>) *["'](?:\./)?(\w[\w-]*(?:/\w[\w.-]*)*)/?["']
ignore: .bundle vendor/bundle log/* tmp/cache tmp/pids/* config/master.key config/credentials/*.key
example: bundle exec ruby app.rb -p $PORT
start: |
  {{if not (.Has "config.ru")}}
  {{else if .Part "locked" | match `^puma$`}}bundle exec puma --port $PORT
  {{else if .Uses "unicorn"}}bundle exec unicorn --port $PORT{{with .Has "config/unicorn.rb"}} --config-file {{.}}{{end}}
  {{else}}bundle exec rackup --host 0.0.0.0 --port $PORT
  {{end}}
# Ruby has had no web server of its own since version 3.
refuse: |
  {{if and (not .Processes) (not .ChosenOutput) (.Has "config.ru") (.Read "Gemfile.lock" | match `^  specs:`) (not (match `^2` .Version))}}
  {{if not (.Part "locked" | match `^(?:puma|unicorn|thin|webrick|falcon|iodine)$`)}}
  the Gemfile has no web server that starts by itself: run bundle add puma, or name yours with -start
  {{end}}
  {{end}}
