name: FastAPI
when: '{{.Part "app"}}'
app-pattern: '^(\w+)(?:: *\w+)? *= *(?:\w+\.)?(?:FastAPI|Starlette|Litestar|Quart)\('
start: '{{.Part "asgi"}} {{.Part "app" | word}}'
migration: '{{if and (.Uses "alembic") (.Has "alembic.ini")}}alembic upgrade head{{end}}'
