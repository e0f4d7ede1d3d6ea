name: Python
order: 30
when: '{{.Part "lock" | .Use}}'
programs: python3?|gunicorn|uvicorn|hypercorn|daphne|streamlit
version:
  tool: python
  variable: PYTHON_VERSION
  own: [{file: .python-version}, {file: runtime.txt}]
  aliases: {latest: "3.14"}
  ranges:
    - {file: Pipfile, keys: [requires, python_full_version]}
    - {file: Pipfile, keys: [requires, python_version]}
    - {file: pyproject.toml, keys: [project, requires-python]}
    - {file: pyproject.toml, keys: [tool, poetry, dependencies, python]}
# These releases do not install, or do not run, on Python 3.13.
preferred-version: |
  {{if .Part "packages" | match `^(?:django==(?:[23]\.|4\.0)|psycopg2(?:-binary)?==2\.9\.[5-9]\b|pydantic==2\.[0-7]\.|numpy==1\.2[4-6]|pillow==(?:9|10\.[0-3])\.)`}}3.11{{end}}
lock: '{{.Has "uv.lock" "poetry.lock" "Pipfile.lock" "requirements.txt" "Pipfile" "pyproject.toml"}}'
packages: |
  {{.Part "lock" | .Read | replace `#.*` "" | lower}}
  {{range .Part "includes" | lines}}{{$.Code . | lower}}{{end}}
includes: |
  {{if match `^\s*-(?:[rc]|-requirement|-constraint)` (.Read "requirements.txt")}}
  {{range .Files "requirements?*.txt" "constraints*.txt" "requirements/*.txt"}}
  {{match `^[\w./-]+$` .}}
  {{end}}
  {{end}}
# Lock files also name the packages of extras that are not installed.
dependencies: |
  {{if match `^(?:uv|poetry)\.lock` (.Part "lock")}}{{range .Part "packages" | matches `^name = "(.*)"`}} {{.}}{{end}}
  {{else}}{{.Part "packages" | replace `[^\w-]+` " "}}
  {{end}}
ignore: .venv venv **/__pycache__
has-assets: '{{and (.Has "package.json") (match `\b(?:npm|yarn|pnpm|npx) ` .Build)}}'
# Heroku runs this hook.
build: '{{if .Has "bin/post_compile"}}bash bin/post_compile{{end}}'
example: gunicorn --bind :$PORT app:app
settings: '{{.Code "*.py" "app/*.py" "*/app.py" "*/main.py" "*/config.py" "*/database.py" "*/db.py" "*/__init__.py"}}'
sqlite: '{{.Part "settings" | match `sqlite:/|backends\.sqlite3|sqlite3\.connect`}}'
only-sqlite: '{{not (.Part "settings" | match `DATABASE_URL|PGHOST|MYSQL_HOST|dj_database_url|env\.db`)}}'

# The first file that makes the framework's app, and that app as a server names it.
app-file: |
  {{range .Containing (.Part "app-pattern") "main.py" "app.py" "server.py" "[aw]sgi.py" "app/main.py" "src/main.py" "*.py" "*/main.py" "*/app.py" "*/__init__.py"}}
  {{if not (match `(?:^|/)(?:conf)?test` .)}}{{.}}{{end}}
  {{end}}
app: |
  {{with .Part "app-file" | match `.+`}}
  {{replace `(/__init__)?\.py$` "" . | replace "/" "."}}:{{$.Code . | match ($.Part "app-pattern")}}
  {{end}}
wsgi: |
  {{if or (.Uses "gunicorn") (not (.Uses "waitress" "granian"))}}gunicorn --bind :$PORT
  {{else if .Uses "granian"}}granian --interface wsgi --host 0.0.0.0 --port $PORT
  {{else}}waitress-serve --port $PORT --trusted-proxy '*' --trusted-proxy-headers 'x-forwarded-for x-forwarded-proto'
  {{end}}
asgi: |
  {{if or (.Uses "uvicorn") (not (.Uses "hypercorn" "daphne" "granian"))}}uvicorn --host 0.0.0.0 --port $PORT
  {{else if .Uses "hypercorn"}}hypercorn --bind 0.0.0.0:$PORT
  {{else if .Uses "daphne"}}daphne --bind 0.0.0.0 --port $PORT --proxy-headers
  {{else}}granian --interface asgi --host 0.0.0.0 --port $PORT
  {{end}}
start: '{{if not .Processes}}{{with .Has "main.py" "app.py" "server.py" "app/main.py" "start.py"}}python {{.}}{{end}}{{end}}'
missing-server: '{{if not .Output}}{{with match `(?:^|&& |; )(gunicorn|uvicorn) ` .Command}}{{if not ($.Uses .)}}{{.}}{{end}}{{end}}{{end}}'

# The dependencies that lie in the project, or a dot if the installation needs all of it. A line that names only the project is left for later.
local: |
  {{if eq (.Part "lock") "requirements.txt"}}
  {{$own := .Code "requirements.txt" | replace (.Part "itself") ""}}
  {{$all := $own}}{{range .Part "includes" | lines}}{{$all = print $all ($.Code .)}}{{end}}
  {{$plain := replace `^\s*-[rc] +(?:\./)?(?:requirements|constraints)[\w./-]*\.txt` "" $own}}
  {{if or (match `^\s*(?:-[rc]|--requirement|--constraint)` $plain) (match `^\s*(?:-f|--find-links)[ =]+[^h]|file:` $all)}}.{{end}}
  {{range $all | matches `^\s*(?:(?:-e|--editable)[ =]*)?(\.[^\s\[;]*|\w[\w-]*/[^\s\[;]*|[\w.+-]+\.whl)|^\s*(?:-e|--editable)[ =]+([\w-]+)\s*$` | .Local "."}}
  {{.}}
  {{end}}
  {{else}}
  {{$all := .Code "pyproject.toml" "Pipfile"}}
  {{if match `file:` $all}}.{{end}}
  {{range $all | replace `^(?:license|readme) *=.*` "" | matches `[{,] *(?:path|file) *= *["']([^"':]+)["']` | .Local "."}}
  {{.}}
  {{end}}
  {{end}}
itself: '^ *(-e +|--editable +)?\./?(\[.*\])? *$'
needs-source: '{{.Part "local" | match `^\.$`}}'
# Some dependencies need a compiler, git or a library, which the slim image lacks.
needs-tools: |
  {{$binary := .Part "packages" | match `psycopg(?:[-_]|\[.*)binary`}}
  {{or (.Part "local") (.Uses "psycopg2" "mysqlclient" "uwsgi") (and (not $binary) (.Uses "psycopg")) (.Part "packages" | match `git\+|git"? ?[=:]`)}}
