package main

import (
	"fmt"
	"regexp"
	"slices"
)

const (
	// The program is static because it also runs inside the measured image.
	buildAgentbench = "CGO_ENABLED=0 go build -o bin/agentbench ./bench/agentbench"
	// isolated runs a command in a network namespace of its own.
	isolated = `unshare --net sh -c 'ip link set lo up && exec "$@"' sh `
	// The agent runs in its own network namespace, because it creates a bridge for containers.
	agentbench = isolated + "bin/agentbench {,-quick} "
	setup      = "internal/tools/setup/setup.sh "
	faults     = "internal/test/faults"
)

func goBench(pkg, pattern, benchtime string) string {
	return fmt.Sprintf("go test ./%s -vet=off -timeout 2h -run '^$' -bench '^Benchmark%s' -benchtime %s", pkg, pattern, benchtime)
}

// metric finds a figure of a Go benchmark. Log lines may stand between its name and its figures.
func metric(name, unit string) string {
	return `^Benchmark` + regexp.QuoteMeta(name) + `\b(?s:.*?)\s# ` + unit + `(?:\s|$)`
}

// cell finds a figure in the tables of agentbench and fleet, by the start of its name.
func cell(name, unit string) string { return `^\| ` + name + `[^|]*\| # ` + unit + ` \|` }

const againstSwarm = ", speed against Swarm's"

// besideSwarm has Steppe's time for something, and how many times as fast as Swarm it is.
func besideSwarm(name, unit string, least float64) []row {
	ours := metric("Swarm", unit+"-steppe")
	return []row{
		{name: name, unit: " s", find: ours},
		{name: name + againstSwarm, unit: "×", least: least, find: metric("Swarm", unit+"-swarm"), per: ours},
	}
}

// against compares Steppe's cell of a table with a peer's.
func against(peer, name, figure, unit string, most float64) row {
	return row{name: name + ", against " + peer, unit: "×", most: most, find: cell(figure+", Steppe", unit), per: cell(figure+", "+peer, unit)}
}

// noRelease is shown where the checkout lacks the history from which the last release is built.
const noRelease = "not built"

var parts = []part{
	{name: "swarm", root: true, commands: []string{
		setup + "containerd runc",
		goBench(faults, "Swarm$", "{3x,1x -short}"),
	}, rows: slices.Concat(
		besideSwarm("a new stack of one service", "s/one", 0),
		besideSwarm("fifty replicas", "s/fifty", 0),
		besideSwarm("an update of ten replicas", "s/update", 8),
		besideSwarm("a lost machine's replica runs elsewhere", "s/loss", 0),
		[]row{
			{name: "memory at rest, a minute after the installation", unit: " MB", find: metric("Swarm", "MB/idle-steppe")},
			{name: "that memory, against Swarm's", unit: "×", find: metric("Swarm", "MB/idle-steppe"), per: metric("Swarm", "MB/idle-swarm")},
			{name: "memory with fifty replicas", unit: " MB", find: metric("Swarm", "MB/fifty-steppe")},
			{name: "the same, against Swarm's", unit: "×", find: metric("Swarm", "MB/fifty-steppe"), per: metric("Swarm", "MB/fifty-swarm")},
		},
	)},
	{name: "apps", root: true, commands: []string{
		"website/console/build.sh browser",
		goBench(faults, "Apps$", "{9x,3x -short}") + " -apps {1000,100}",
	}, rows: []row{
		{name: "1,000 apps start", unit: " s", find: metric("Apps", "s/start-many")},
		{name: "that time, against 100 apps", unit: "×", most: 11, find: metric("Apps", "s/start-many"), per: metric("Apps", "s/start-few")},
		{name: "the agents that run them, share of a core at rest", unit: " %", most: 4, find: metric("Apps", "%/nodes-many")},
		{name: "one more app, for the agent of a node that does not run it", unit: " ms", most: 13, find: metric("Apps", "ms/bystander-many")},
		{name: "what that agent writes for it", unit: " kB", most: 220, find: metric("Apps", "kB/bystander-many")},
		{name: "the leader's processor time for env set, above its rest", unit: " ms", most: 50, find: metric("Apps", "ms/setting-leader-many")},
		{name: "steppe status among them", unit: " ms", find: metric("Apps", "ms/list-many")},
		{name: "an unchanged apply", unit: " ms", find: metric("Apps", "ms/apply-many")},
		{name: "Kubernetes' list of events", unit: " ms", most: 240, find: metric("Apps", "ms/events-many")},
		{name: "the console's first page", unit: " ms", find: metric("Apps", "ms/console-many")},
	}},
	{name: "files", root: true, commands: []string{
		goBench(faults, "Files$", "{9x,3x -short}") + " -apps {1000,100}",
	}, rows: []row{
		{name: "an empty plan of 1,000 apps", unit: " ms", most: 2000, find: metric("Files", "ms/plan")},
	}},
	{name: "routes", commands: []string{
		isolated + goBench("agent/server", "Routes$", "{30x,5x}"),
	}, rows: []row{
		{name: "a new route has reached 99 % of 300 nodes, beside 1,000 routes", unit: " ms", most: 1000, find: metric("Routes", "ms/p99")},
	}},
	{name: "node", root: true, commands: []string{
		buildAgentbench,
		agentbench + "node",
	}, rows: []row{
		{name: "memory of an idle node of steppe init, after a boot", unit: " MB", most: 60, find: cell(`idle node, PSS`, "MB")},
		{name: "of that, anonymous", unit: " MB", most: 25, find: cell(`idle node, anonymous`, "MB")},
	}},
	{name: "command", commands: []string{
		"bench/released.sh",
		"go run ./bench/commandbench -rounds {300,30}",
	}, rows: []row{
		{name: "steppe version", unit: " ms", find: cell("version, elapsed, Steppe", "ms")},
		{name: "the same, against the last release", unit: "×", most: 0.6,
			find: cell("version, elapsed, Steppe", "ms"), per: cell("version, elapsed, last release", "ms"), without: noRelease},
	}},
	{name: "containers", root: true, commands: []string{
		setup + "podman runc",
		"bench/released.sh",
		buildAgentbench,
		agentbench + "containers",
	}, rows: []row{
		{name: "submit → running", unit: " ms", most: 90, find: cell(`container, submit`, "ms")},
		{name: "the same, against podman run -d without a network", unit: "×", most: 0.3, find: cell(`container, submit`, "ms"), per: cell(`podman run`, "ms")},
		{name: "100 containers running", unit: " s", most: 4, find: cell(`100 containers`, "ms"), scale: 1e-3},
		{name: "the same, against the last release", unit: "×",
			find: cell(`100 containers`, "ms"), per: cell(`last release, the same`, "ms"), without: noRelease},
		{name: "memory for each further container", unit: " MB", most: 0.5, find: cell(`each further container`, "MB")},
	}},
	{name: "builds", root: true, commands: []string{
		setup + "buildah",
		buildAgentbench,
		agentbench + "builds",
	}, rows: []row{
		against("buildah", "a build without the cache", "cold build", "ms", 1),
		against("buildah", "a build after a change of the source", "changed source file", "ms", 0.5),
		{name: "a deploy without a change", unit: " ms", most: 1000, find: cell("unchanged deploy", "ms")},
	}},
	{name: "releases", root: true, commands: []string{
		goBench(faults, "Releases$", "{7x,1x}"),
	}, rows: []row{
		{name: "env set → served by all three nodes", unit: " ms", most: 3000, find: metric("Releases", "ms/set")},
		{name: "a release that crashes has failed and is taken back, worst", unit: " ms", most: 15_000, find: metric("Releases", "ms/crash")},
	}},
	{name: "ingress", root: true, commands: []string{
		setup + "nginx-light wrk nghttp2-client",
		"[ -x bin/traefik/bin/traefik ] || micromamba create -q -y -p $PWD/bin/traefik -c conda-forge traefik",
		"go build -o bin/ingressbench ./bench/ingressbench",
		"PATH=$PWD/bin/traefik/bin:$PATH " + isolated + "bin/ingressbench -rounds {9,1} -seconds 1",
	}, rows: []row{
		{name: "a request over TLS, processor time", unit: " µs", find: cell("TLS, Steppe", "µs")},
		against("Traefik", "the same", "TLS", "µs", 1),
		against("nginx", "the same", "TLS", "µs", 0),
		against("Traefik", "over HTTP/2", "HTTP/2", "µs", 1),
	}},
	{name: "idle", root: true, commands: []string{
		buildAgentbench,
		agentbench + "idle",
	}, rows: []row{
		{name: "first answer of an app that was scaled to zero", unit: " ms", most: 500, find: cell(`first answer from zero`, "ms")},
	}},
	{name: "backup", root: true, commands: []string{
		setup + "restic",
		"go build -o bin/backupbench ./bench/backupbench",
		"bin/backupbench -rounds {3,1} -files {100000,10000}",
	}, rows: []row{
		{name: "300 MB backed up", unit: " s", find: cell("usual, first backup, Steppe", "ms"), scale: 1e-3},
		against("restic", "the same", "usual, first backup", "ms", 1),
		against("restic", "their restore", "usual, restore", "ms", 0),
		against("restic", "100,000 files backed up", "many, first backup", "ms", 0),
		against("restic", "peak memory for that", "many, backup memory", "MB", 0),
	}},
	{name: "volumes", root: true, commands: []string{
		setup + "postgresql",
		goBench(faults, "Backups$", "{3x,2x}"),
		goBench(faults, "Drain$", "{4x,2x}"),
	}, rows: []row{
		{name: "a database's longest time without a commit during backups", unit: " ms", most: 2000, find: metric("Backups", "ms/pause")},
		{name: "the same while its volume moves to another machine", unit: " ms", most: 5000, find: metric("Drain", "ms/undisturbed")},
		{name: "the same with an agent killed, worst", unit: " ms", most: 5000, find: metric("Drain", "ms/killed")},
	}},
	{name: "push", root: true, commands: []string{
		setup + "skopeo docker-registry openssl",
		goBench(faults, "Push$", "{3x,1x}") + " -push-mb {1024,64}",
	}, rows: []row{
		{name: "1 GB pushed to an agent", unit: " s", find: metric("Push", "s/agent")},
		{name: "the same, against docker-registry", unit: "×", most: 1, find: metric("Push", "s/agent"), per: metric("Push", "s/peer")},
	}},
	{name: "postgres", root: true, commands: []string{
		setup + "postgresql patroni python3-etcd etcd-server pgbackrest",
		goBench(faults, "Postgres$", "1x") + " -postgres-turns {3,1} -postgres-seconds {8,3} -postgres-mb {2048,64}",
	}, rows: []row{
		{name: "power cut of the primary → writes resume", unit: " s", most: 15, find: metric("Postgres/failover", "s/cut")},
		{name: "the same, against Patroni", unit: "×", most: 0.5,
			find: metric("Postgres/failover", "s/cut"), per: metric("Postgres/failover", "s/patroni")},
		{name: "writes stop in a planned switch, worst", unit: " s", most: 3, find: metric("Postgres/failover", "s/switch")},
		{name: "pgbench's rate, against a pair set up by hand on the cluster's network", unit: "×", least: 0.9, find: metric("Postgres/pair", "tps-tunneled")},
		{name: "the same, against one on the machines' unencrypted network", unit: "×", least: 0.9, find: metric("Postgres/pair", "tps-direct")},
		{name: "2 GB restored to an instant", unit: " s", find: metric("Postgres/pair", "s/restore")},
		{name: "the same, against pgBackRest", unit: "×", most: 1, find: metric("Postgres/pair", "restore-times")},
	}},
	{name: "network", root: true, commands: []string{
		goBench(faults, "Tunnel$", "{10x,2x}"),
	}, rows: []row{
		{name: "download between two machines, from a published port", unit: " Gbit/s", find: metric("Tunnel", "Gbit/direct")},
		{name: "the same through the tunnel", unit: " Gbit/s", least: 1, find: metric("Tunnel", "Gbit/tunnel")},
		{name: "round trip that the tunnel adds", unit: " ms", most: 0.5, find: metric("Tunnel", "ms/added")},
	}},
	{name: "kubernetes", root: true, commands: []string{
		goBench(faults, "Kubernetes$", "{15x,3x}"),
		goBench(faults, "KubernetesOriginal$", "{5x,1x}"),
	}, rows: []row{
		{name: "Deployment created → its pod running", unit: " ms", most: 200, find: metric("Kubernetes", "ms/start")},
		{name: "10,000 pods listed", unit: " ms", most: 1000, find: metric("Kubernetes", "ms/objects")},
		{name: "ConfigMaps created by eight clients", unit: "/s", find: metric("KubernetesOriginal", "writes/steppe")},
		{name: "that rate, against kube-apiserver with etcd", unit: "×", least: 2,
			find: metric("KubernetesOriginal", "writes/steppe"), per: metric("KubernetesOriginal", "writes/original")},
		{name: "the first list of 2,000, against kube-apiserver", unit: "×", most: 0.8,
			find: metric("KubernetesOriginal", "ms/first-steppe"), per: metric("KubernetesOriginal", "ms/first-original")},
	}},
	{name: "placements", commands: []string{
		"bench/released.sh",
		"bench/placements.sh {7,1}",
		goBench("agent/server", "Placements$/many", "3x"),
	}, rows: []row{
		{name: "one job of 50,000 instances", unit: "/s", least: 25_000, find: cell("one job, Steppe", "/s")},
		{name: "that rate, against the last release", unit: "×", least: 1.5,
			find: cell("one job, Steppe", "/s"), per: cell("one job, last release", "/s"), without: noRelease},
		{name: "500 jobs of 100", unit: "/s", least: 15_000, find: metric("Placements/many", "placements/s")},
	}},
	{name: "million", fullOnly: true, commands: []string{
		goBench("agent/server", "MillionPlacements$", "1x"),
	}, rows: []row{
		{name: "a million placements", unit: " s", most: 90, find: metric("MillionPlacements", "s/million")},
		{name: "peak memory, nodes included", unit: " GB", most: 6, find: metric("MillionPlacements", "GB")},
	}},
	{name: "failover", root: true, commands: []string{
		goBench("internal/test/chaos", "Failover$/(kill|term)", "{15x,3x}"),
	}, rows: []row{
		{name: "leader killed → writes resume", unit: " ms", most: 1200, find: metric("Failover/kill", "ms/median")},
		{name: "the same, worst", unit: " ms", most: 3000, find: metric("Failover/kill", "ms/worst")},
		{name: "writes stop when the leader is shut down, worst", unit: " ms", most: 300, find: metric("Failover/term", "ms/worst")},
	}},
	{name: "fleet", commands: []string{
		"go build -o bin/fleet ./bench/fleet",
		"bin/fleet -nodes {10000,1000} -rounds 1 -steady {30s,20s}",
	}, rows: []row{
		{name: "three servers with 10,000 idle nodes, cores", most: 1, find: cell(`steady state`, "cores")},
		{name: "their memory", unit: " MB", most: 2048, find: cell(`steady state`, "MB")},
		{name: "leader killed → all leases renewed", unit: " s", most: 15, find: cell(`.*renewed their leases`, "s")},
		{name: "slowest write after the election", unit: " s", most: 1, find: cell(`.*slowest write`, "s")},
	}},
}
