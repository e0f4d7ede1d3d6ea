name: Symfony
when: '{{and (.Uses "symfony/framework-bundle") (.Has "bin/console")}}'
# Its .env has only defaults, and it does not start without that file.
ignore: vendor auth.json var .env.local.php config/secrets/*/*.decrypt.private.php !.env
drivers: '{{if .Uses "doctrine/doctrine-bundle"}}pdo_pgsql pdo_mysql{{end}} {{if .Uses "symfony/intl"}}intl{{end}}'
environment: ENV APP_ENV=prod
after-build: '{{if .Uses "symfony/asset-mapper"}}RUN php bin/console asset-map:compile{{end}}'
sqlite: '{{.Code ".env" | match `^DATABASE_URL="?sqlite`}}'
secrets: APP_SECRET=hex
migration: |
  {{if .Uses "doctrine/doctrine-migrations-bundle"}}php bin/console doctrine:migrations:migrate --no-interaction --allow-no-migration{{end}}
database: |
  {{if and (.Uses "doctrine/doctrine-bundle") (.Has "migrations/*.php")}}
  {{.Code ".env" | match `^DATABASE_URL="?(postgres|mysql)\w*://.*@(?:127\.0\.0\.1|localhost)\b` | replace "mysql" "mariadb"}}
  {{end}}
