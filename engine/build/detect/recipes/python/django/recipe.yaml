name: Django
when: '{{or (and (.Uses "django") (.Has "manage.py" "*/manage.py" "*/wsgi.py")) (and (.Uses "gunicorn") (.Has "*/wsgi.py"))}}'
manage: '{{.Has "manage.py" "*/manage.py" | match `^[\w./-]+$`}}'
home: '{{.Part "manage" | replace `manage\.py$` ""}}'
settings: '{{.Code (print (.Part "home") "*/settings.py") (print (.Part "home") "*/settings/*.py")}}'
start: |
  {{$async := and (.Uses "uvicorn" "daphne" "hypercorn") (not (.Uses "gunicorn")) (.Has (print (.Part "home") "*/asgi.py"))}}
  {{$kind := "wsgi"}}{{if $async}}{{$kind = "asgi"}}{{end}}
  {{with .Has (print (.Part "home") "*/" $kind ".py")}}
  {{with $.Part "home"}}cd {{.}} && {{end}}{{$.Part $kind}} {{print (dir . | base) "." $kind ":application" | word}}
  {{end}}
# The settings need variables that the build lacks.
before-start: |
  {{.Inherited "before-start"}}
  {{if and (.Part "manage") (.Uses "whitenoise" "servestatic" "dj-static" "django-heroku" "django-on-heroku") (not (match "collectstatic" .Web))}}
  [ "${DISABLE_COLLECTSTATIC:-0}" != 0 ] || python {{.Part "manage"}} collectstatic --noinput
  {{end}}
migration: '{{with .Part "manage"}}python {{.}} migrate --noinput{{end}}'
database: |
  {{if .Part "settings" | match `environ\[.PGHOST`}}postgres,parts
  {{else if .Part "settings" | match `environ\[.DATABASE_URL|env\.db(?:_url)?\((?:.DATABASE_URL.)?\)`}}postgres
  {{end}}
secrets: |
  {{range .Part "settings" | matches `^\s*SECRET_KEY *=[^'"\n]*[(\[]\s*["']([A-Z_]*SECRET[A-Z_]*)["']`}}
  {{.}}=hex
  {{end}}
# The variable that turns debugging off. To Python itself, any text but the empty one is true.
debug: '{{.Part "settings" | match `^DEBUG *=.*\S`}}'
debug-off: |
  {{$line := .Part "debug"}}
  {{with match `^DEBUG *=[^'"\n]*["']([A-Z_]*DEBUG)["']` $line}}
  {{if match `!= *["']\w*["']` $line}}{{.}}={{match `!= *["'](\w+)` $line}}
  {{else if and (match `\bint\(` $line) (match `, *["']?1` $line)}}{{.}}=0
  {{else if match `^DEBUG *= *(?:bool\()?(?:os\.)?(?:environ\.get|getenv)\([^,]*, *(?:default=)?(?:True|1|["']\w+["'])\)+$` $line}}{{.}}=
  {{else if or (match `(?i)true` $line) ($.Part "settings" | match (print . `=\(bool, *True`))}}{{.}}=False
  {{end}}
  {{end}}
# Only the app's own hosts lead to it, so Django need not check them.
variables: |
  {{.Inherited "variables"}}
  {{with .Part "settings" | match `^ALLOWED_HOSTS *= *(?:os\.|env|config|getenv)[^'"\n]*\s*["']([A-Z_]*HOSTS)["']`}}{{.}}=*{{end}}
  {{.Part "debug-off"}}
hosts: |
  {{$lines := .Part "settings" | matches `.*ALLOWED_HOSTS.*`}}
  {{if eq (len $lines) 1}}{{with index $lines 0 | match `^ALLOWED_HOSTS *= *(\[(?: *(?:f["']\{\w+\}\.|["'])[^"'{]*["'] *,?)* *\]) *$`}}
  {{if not (or (match `\*` .) ($.Part "settings" | match `heroku\.settings|import \*`))}}
  {{range matches `["'](?:\{\w+\})?([^"']*)["']` .}}
  {{.}}
  {{else}}
  .localhost
  {{end}}
  {{end}}
  {{end}}{{end}}
notes: |
  {{if and (match "collectstatic" (print .Platform.Build (.Code "build.sh"))) (not (match "collectstatic" (print (.Part "before-start") .Processes)))}}
  Warning: collectstatic does not run, because the build lacks the app's variables. Add it to the release command or the start command
  {{end}}
  {{$lines := .Part "settings" | matches `^\s*DEBUG *=.*\S`}}
  {{if and (eq (len $lines) 1) (match `= *True$` (index $lines 0))}}
  Warning: its settings have DEBUG = True, so an error shows code and settings to visitors
  {{else if and (not (.Part "debug-off")) (.Part "debug" | match `not in|!=|= *not `) (not (.Part "debug" | match `RENDER|DYNO|HEROKU`))}}
  Warning: DEBUG is on unless you set the variable that its settings look for, and an error then shows code and settings to visitors
  {{end}}
