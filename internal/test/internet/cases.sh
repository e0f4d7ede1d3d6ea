# shellcheck shell=bash
# The cases of run.sh. Generators run in the newest image of their language, as on a developer's machine, and the recipes choose their own.

project next node:lts 'npx --yes create-next-app@latest shop --yes' /
project sveltekit node:lts 'npx --yes sv create shop --template minimal --types ts --no-add-ons --install npm' /
project astro node:lts 'npx --yes create-astro@latest shop --template minimal --no-git --yes' /
project react-router node:lts 'npx --yes create-react-router@latest shop --no-git-init --yes' /
project nest node:lts 'npx --yes @nestjs/cli@latest new shop --package-manager npm --skip-git' /
project angular node:lts 'npx --yes @angular/cli@latest new shop --defaults --skip-git' /
project vite node:lts 'npx --yes create-vite@latest shop --template react --no-interactive' /
project django python:3 'pip install django && django-admin startproject shop && pip freeze >shop/requirements.txt' /admin/login/
project rails ruby:latest 'gem install rails && rails new shop --database postgresql --skip-git' /up -db postgres
project jekyll ruby:latest 'gem install jekyll && jekyll new shop' /
project laravel composer:2 'composer create-project laravel/laravel shop' /up -db postgres
project phoenix elixir:latest 'mix local.hex --force && mix archive.install hex phx_new --force && mix phx.new shop --no-install' / -db postgres
project spring maven:3 'curl -fsS https://start.spring.io/starter.tgz -d dependencies=web,actuator -d baseDir=shop | tar -xz' /actuator/health
project quarkus maven:3 \
  'mvn --batch-mode io.quarkus.platform:quarkus-maven-plugin:create -DprojectGroupId=example -DprojectArtifactId=shop -Dextensions=rest' /hello
project dotnet mcr.microsoft.com/dotnet/sdk:latest 'dotnet new web --output shop' /

# These images have a Debian that has ended, and must still install packages.
project php-on-debian-11 busybox:1 'mkdir shop && cd shop && echo {} >composer.json && echo ok >index.php && echo 7.4 >.php-version' /
project php-on-debian-10 busybox:1 'mkdir shop && cd shop && echo {} >composer.json && echo ok >index.php && echo 7.2 >.php-version' /

database postgres postgres '' '-version 18'
database postgres-alpine postgres '-image postgres:17-alpine' '-version 18 -image postgres:18-alpine'
database pgvector postgres '-image pgvector/pgvector:pg17' '-version 18 -image pgvector/pgvector:pg18'
database mariadb mariadb ''
database valkey valkey ''
