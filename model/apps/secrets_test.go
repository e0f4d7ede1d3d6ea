package apps

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

// These lines are typical of Laravel, Rails, Django, Node and Spring apps, and of the official images of databases.
const (
	plainLines = `CACHE_TTL=3600
TIMEZONE=Europe/Berlin
STORAGE=local
NODE_ENV=production
EMPTY_PASSWORD=
APP_NAME=My Little Shop
APP_URL=https://shop.example.com:8443/app?lang=de
APP_LOCALE=en_US.UTF-8
LOG_DEPRECATIONS_CHANNEL=null
REDIS_PASSWORD=null
REDIS_URL=redis://cache:6379/0
DB_CONNECTION=sqlite3
DB_CHARSET=utf8mb4
DB_HOST=postgres16
PGHOST=shop-db
POSTGRES_USER=wiki
POSTGRES_HOST_AUTH_METHOD=trust
POSTGRES_INITDB_ARGS=--data-checksums --auth-host=scram-sha-256
POSTGRES_PASSWORD_FILE=/run/secrets/db
ALLOW_EMPTY_PASSWORD=yes
DATABASE_URL=sqlite:////data/db.sqlite3
MONGO_URL=mongodb://mongo/app?authSource=admin
MAIL_FROM=Shop <hello@example.com>
AWS_DEFAULT_REGION=eu-central-1
S3_ENDPOINT=https://s3.eu-west-1.amazonaws.com
MAX_UPLOAD=1073741824
BODY_LIMIT=512MB
POLL=1h30m
CRON=*/15 * * * *
JWT_ALGORITHM=HS256
JWT_EXPIRES_IN=7d
ACCESS_TOKEN_TTL=900
PASSWORD_MIN_LENGTH=12
AUTH_ENABLED=true
NEXTAUTH_URL=https://shop.example.com
AUTH_SERVER=false
UPSTREAM=http://auth:8080
KEYCLOAK_REALM=staff
AUTHOR=Zoë Müller
ALLOWED_HOSTS=localhost,127.0.0.1,[::1],.example.com
DJANGO_SETTINGS_MODULE=config.settings.production
EMAIL_BACKEND=django.core.mail.backends.smtp.EmailBackend
FLASK_APP=project/__init__.py
DIALECT=org.hibernate.dialect.PostgreSQLDialect
JAVA_OPTS=-Xmx512m -XX:+UseG1GC -XX:MaxRAMPercentage=75
NODE_OPTIONS=--max-old-space-size=4096
GIT_SHA=3b31e8b7e5f0a1c2d3e4f5a6b7c8d9e0f1a2b3c4
PWD=/srv/shop
VITE_MAPS_KEY=AIzaSyA1b2C3d4E5f6G7h8I9j0
NEXT_PUBLIC_SENTRY_DSN=https://4f1c9a@sentry.example.com/1`

	secretLines = `DB_PASS=shop
MYSQL_PWD=shop
REDISCLI_AUTH=shop
PGPASSWORD=shop
ADMIN_PASSWORD=test
SERVICE_PASSWORD_DB=shop
apiKeyValue=shop
PIN=4711
INVITE_CODE=friends
RELEASE_COOKIE=monster
APP_KEY=base64:c2hvcA==
SENTRY_DSN=https://sentry.example.com/1
TOKEN_FILE=Ab3dEf6hIj9kLm2n
DB=postgres://a:b@c
FEED=https://example.com/feed?apikey=shop
CONNECTION=Server=db;User Id=sa;Pwd=shop
CONFIG={"password": "shop"}
WEBHOOK=https://hooks.example.com/T0/B0/x
WEBHOOK_PATH=/hooks/T0/B0/x
SLACK_WEBHOOK_URL=https://example.com/shop
PING_URL=https://hc.example.com/5bf66975-d4c7-4bf5-bcc8-b8d8a82ea278
STRIPE=hunter2
ADMIN=Summer2024
ROOT_LOGIN=pa$$word
SMTP=qzkxwvbnmtrd
MAILER=abcdefghijklmnop
TWILIO=kTqWzRbNaXoPdLeM
CARD=4242424242424242
TENANT=7f3c9a1be204
PAYPAL_CLIENT=Ab3dEf6hIj9kLm2n
PUBLIC_BUCKET_SECRET=shop`
)

func TestOneRuleMarksValues(t *testing.T) {
	for lines, want := range map[string]bool{plainLines: false, secretLines: true} {
		for line := range strings.SplitSeq(lines, "\n") {
			if name, value, _ := strings.Cut(line, "="); IsSecret(name, value) != want {
				t.Errorf("%s is a secret: %v", line, !want)
			}
		}
	}
}

func TestFilesKeepMarks(t *testing.T) {
	const doubtful = "7f3c9a1be204"
	template := "{{ with nomadVar \"nomad/jobs/web\" }}\nOLD={{ .OLD | toJSON }}\nMARKED={{ .MARKED | toJSON }}\nSET={{ .SET | toJSON }}\n{{ end }}\n"
	task := &model.Task{
		Name: "web", Env: map[string]string{"ID": doubtful, "UNDER": doubtful, "MASKED": Hidden},
		Templates: []*model.Template{{Envvars: true, EmbeddedTmpl: template}},
	}
	u := Unit{Job: &model.Job{ID: "web"}, Group: &model.TaskGroup{Name: "web"}, Task: task}
	u.SetEnv("MARKED", doubtful)
	u.SetEnv("SET", "fast")
	u.SetSecret("UNDER", "")
	u.SetSecret("MASKED", "")
	for _, c := range []struct {
		why, name, value string
		want             bool
	}{
		{"an earlier version has encrypted it", "OLD", "local", true},
		{"it is plain, and has not changed", "ID", doubtful, false},
		{"a new value is judged again", "ID", doubtful + "0", true},
		{"the user has marked it as plain", "MARKED", doubtful, false},
		{"a setting overrides the file's secret", "SET", "slow", true},
		{"a secret overrides the file's plain value", "UNDER", doubtful, false},
		{"the caller may not see that value", "MASKED", doubtful, false},
		{"a secret gets a new value", "UNDER", "local", true},
	} {
		if u.IsSecretInFile(c.name, c.value) != c.want {
			t.Errorf("%s, but %s=%s is a secret: %v", c.why, c.name, c.value, !c.want)
		}
	}
	if got := u.FileSecretPath("OLD") + "," + u.FileSecretPath("ID"); got != "nomad/jobs/web," {
		t.Errorf("the paths are %s", got)
	}
}
