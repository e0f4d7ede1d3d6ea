updates() { docker stack services -q "$NAME" | xargs docker service inspect -f '{{with .UpdateStatus}}{{.State}}{{end}}'; }
settled() {
  ! updates | grep -E 'updating|rollback_started' &&
    ! docker stack ps -f desired-state=running --format '{{.CurrentState}}' "$NAME" | grep -vE '^(Running|Complete|Failed)'
}
up() {
  docker stack deploy --resolve-image never -c "$FILE" "$NAME" >&2
  sleep 2 # the command does not wait for the manager
  await settled
  ! updates | grep -qE 'rollback|paused'
}
inside() { docker exec "$(docker ps -qf "label=com.docker.swarm.service.name=${NAME}_$1" | head -1)" sh -c "$2"; }
down() { docker stack rm "$NAME" >&2; }
