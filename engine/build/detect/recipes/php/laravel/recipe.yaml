name: Laravel
when: '{{.Has "artisan"}}'
ignore: vendor auth.json bootstrap/cache/*.php public/hot public/storage storage/logs/* storage/framework/*/* database/*.sqlite
drivers: pdo_pgsql pdo_mysql pcntl
environment: ENV APP_ENV=production APP_DEBUG=false LOG_CHANNEL=stderr
# It holds for every process, also for the release command and cron jobs.
prepend: |
  (function () {
      $url = (string) getenv('DATABASE_URL');
      $defaults = ['APP_URL' => getenv('STEPPE_APP_URL'), 'DB_URL' => $url, 'DB_CONNECTION' => $url ? ($url[0] === 'p' ? 'pgsql' : 'mysql') : ''];
      foreach (array_filter($defaults) as $name => $value) {
          if (getenv($name) === false) {
              putenv("$name=$value");
              $_ENV[$name] = $_SERVER[$name] = $value;
          }
      }
  })();
before-build: RUN mkdir -p bootstrap/cache storage/logs storage/app/public storage/framework/cache storage/framework/sessions storage/framework/views
after-build: RUN ln -sfn ../storage/app/public public/storage
# What it caches depends on the app's variables, which the build lacks. An app whose routes cannot be cached works all the same.
start: php artisan optimize; serve-php
secrets: APP_KEY=base64
# Since version 11, its sessions are in the database.
database: '{{if match `SESSION_DRIVER.,\s*.database` (.Code "config/session.php")}}postgres{{end}}'
migration: php artisan migrate --force
