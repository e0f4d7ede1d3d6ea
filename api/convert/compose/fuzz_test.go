package compose

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/test/tier"
)

// FuzzConvert: any Compose file with any env file gives an error, or job files that are valid.
func FuzzConvert(f *testing.F) {
	const service = "services:\n  a:\n    image: ${IMAGE:-x}\n    "
	for _, fields := range []string{
		"ports: ['8080:80', '53/udp', '127.0.0.1:1-2:3-4']\n    expose: [90]\n    hostname: h\n    extra_hosts: ['a:1.2.3.4']",
		"environment: {A: $B, PASS: '${B}x', C: null}\n    env_file: .env\n    command: sh -c 'echo $$A ${B}'\n    entrypoint: []",
		"volumes: ['v:/v:ro', './data:/d', '/tmp', {type: tmpfs, target: /t, tmpfs: {size: 1m}}]\nvolumes: {v: {name: w}}",
		"healthcheck: {test: [CMD, a], interval: 5s, retries: 2, start_period: 1m}\n" +
			"    restart: on-failure:3\n    stop_grace_period: 1s\n    stop_signal: SIGINT",
		"deploy: {replicas: 2, resources: {limits: {cpus: '0.5', memory: 64m}}, update_config: {parallelism: 1}, placement: {constraints: [node.role == a]}}",
		"depends_on: {b: {condition: service_healthy}}\n    networks: {n: {aliases: [c]}}\n" +
			"  b: {image: y, network_mode: 'service:c'}\n  c: {image: z}\nnetworks: {n: {}}",
		"labels: ['traefik.http.routers.a.rule=Host(`${B}`)', traefik.http.routers.a.middlewares=m, " +
			"'traefik.http.middlewares.m.forwardauth.address=http://a:1']\n" +
			"  t: {image: traefik, command: '--entrypoints.web.address=:80', volumes: ['/run/docker.sock:/s']}",
		"secrets: [s]\n    configs: [{source: c, target: /c, mode: 0440}]\n    ulimits: {nofile: 9}\n    user: '1:2'\n" +
			"    labels: [a=b]\nsecrets: {s: {environment: B}}\nconfigs: {c: {content: x}}",
	} {
		f.Add(service+fields+"\n", "B=b\nexport IMAGE=\"r/${B}:1\"\n")
	}
	f.Fuzz(func(t *testing.T, text, env string) {
		if strings.Contains(text+env, "hunter2") {
			return // outcome takes that for a password that leaked
		}
		inProject(t, map[string]string{"c.yaml": text, ".env": env, "data/rows": "1"})
		outcome(t, convert.Options{}, "c.yaml")
	})
}

func TestGrowthIsRefused(t *testing.T) {
	tier.CI(t)
	doubling := "A0=xxxxxxxx\n"
	for i := range 40 {
		doubling += fmt.Sprintf("A%d=${A%d}$A%[2]d\n", i+1, i)
	}
	inProject(t, map[string]string{
		"doubling.env": doubling,
		"large.env":    "A=" + strings.Repeat("x", 200_000) + "\n",
		"c.yaml":       "services:\n  a:\n    image: x\n    command: " + strings.Repeat("$A", 5000) + "\n",
	})
	contains(t, outcome(t, convert.Options{EnvFiles: []string{"doubling.env"}}, "c.yaml"), "error doubling.env:", "adds more than 16 MiB")
	contains(t, outcome(t, convert.Options{EnvFiles: []string{"large.env"}}, "c.yaml"), "error c.yaml:4", "adds more than 16 MiB")
	must(t, os.WriteFile("c.yaml", []byte("x-a: ["+strings.Repeat("1,", 2_000_000)+"]\n"), 0o600))
	contains(t, outcome(t, convert.Options{}, "c.yaml"), "at most 1000000 lines and values")
}
