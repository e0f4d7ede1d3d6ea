name: Flask
order: 1
when: '{{and (or (.Uses "flask") (match `= *(?:flask\.)?Flask\(` (.Code "*.py"))) (.Part "app")}}'
app-pattern: '^(\w+)(?:: *\w+)? *= *(?:\w+\.)?(?:Flask|create_app)\(|^def (create_app)\((?:\w+ *=.*)?\)'
start: '{{.Part "wsgi"}} {{.Part "app" | replace `create_app$` "create_app()" | word}}'
migration: '{{if and (.Uses "flask-migrate") (.Has "migrations")}}flask --app {{.Part "app" | word}} db upgrade{{end}}'
secrets: '{{with .Part "settings" | match `(?:environ(?:\.get)?|getenv)[(\[].((?:FLASK_)?SECRET_KEY)\b`}}{{.}}=hex{{end}}'
