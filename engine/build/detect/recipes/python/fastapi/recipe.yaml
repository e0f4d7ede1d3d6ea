name: FastAPI
when: '{{.Part "app"}}'
app-pattern: '^(\w+)(?:: *\w+)? *= *(?:\w+\.)?(?:FastAPI|Starlette|Litestar|Quart|FastHTML)\(|^(\w+)(?:, *[\w*]+)+ *= *fast_app\('
start: '{{.Part "asgi"}} {{.Part "app" | word}}'
migration: '{{if and (.Uses "alembic") (.Has "alembic.ini")}}alembic upgrade head{{end}}'
# Hypercorn has no setting to trust the headers of a proxy, and only its newer releases have a middleware for that.
hypercorn-app: '{{if .Uses "hypercorn"}}{{.Part "app" | match `^[\w.]+:\w+$`}}{{end}}'
replace: |
  {{with .Part "hypercorn-app"}}(\bhypercorn (?:[^;&|]* )?)["']?{{.}}["']?( |$) => ${1}behind_ingress:app$2{{end}}
after-build: |
  {{with .Part "hypercorn-app"}}
  COPY <<'END' behind_ingress.py
  from {{replace ":" " import " .}} as own_app
  async def app(scope, receive, send):
      headers = dict(scope.get("headers", ()))
      if headers.get(b"x-forwarded-proto") == b"https":
          scope["scheme"] = "wss" if scope["type"] == "websocket" else "https"
      if b"x-real-ip" in headers:
          scope["client"] = (headers[b"x-real-ip"].decode("latin-1"), 0)
      await own_app(scope, receive, send)
  END
  {{end}}
