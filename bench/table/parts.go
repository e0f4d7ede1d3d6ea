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
	agentbench = isolated + "bin/agentbench {,-quick} -only "
)

func goBench(pkg, pattern, benchtime string) string {
	return fmt.Sprintf("go test ./%s -vet=off -timeout 2h -run '^$' -bench '^Benchmark%s' -benchtime %s", pkg, pattern, benchtime)
}

// dumpRows has the figures of one kind of dump.
func dumpRows(format, name string) []row {
	return []row{
		{name: name + ", against the engine's own client", unit: "×", most: 1.5, find: metric("Dumps/"+format, "times")},
		{name: "peak memory of the command", unit: " MB", most: 150, find: metric("Dumps/"+format, "MB/command")},
		{name: "peak memory of the agent", unit: " MB", most: 150, find: metric("Dumps/"+format, "MB/agent")},
	}
}

// metric finds a figure of a Go benchmark. Log lines may stand between its name and its figures.
func metric(name, unit string) string {
	return `^Benchmark` + regexp.QuoteMeta(name) + `\b(?s:.*?)\s# ` + unit + `(?:\s|$)`
}

// cell finds a figure in the tables of agentbench and fleet, by the start of its name.
func cell(name, unit string) string { return `^\| ` + name + `[^|]*\| # ` + unit + ` \|` }

// ingressRows compares the ingress with the other proxies under one kind of load.
func ingressRows(kind string) []row {
	ours := cell(kind+", Steppe", "µs")
	return []row{
		{name: kind + ", processor time for a request", unit: " µs", find: ours},
		{name: kind + ", against nginx", unit: "×", find: ours, per: cell(kind+", nginx", "µs")},
		{name: kind + ", against Traefik", unit: "×", most: 1, find: ours, per: cell(kind+", Traefik", "µs"), without: "no traefik on the PATH"},
	}
}

func buildRow(kind string, most float64) row {
	return row{name: kind + ", against buildah", unit: "×", most: most, find: cell(kind+", Steppe", "ms"),
		per: cell(kind+", buildah", "ms"), without: "no buildah"}
}

func contextRow(name string) row {
	return row{name: "context of " + name, unit: " MB", most: 150, find: cell(name, "MB")}
}

// growthRow compares the CPU time for an input with the CPU time for one that is ten times larger.
func growthRow(input, name string) row {
	return row{name: name, unit: "×", most: 12, find: metric("Growth/"+input, "times")}
}

var parts = []part{
	{name: "agent", root: true, commands: []string{
		buildAgentbench,
		agentbench + "memory,latency,tasks",
	}, rows: []row{
		{name: "idle dev agent, memory", unit: " MB", most: 60, find: cell(`idle PSS`, "MB")},
		{name: "idle dev agent, share of a core", unit: " %", most: 1, find: cell(`idle CPU`, "%")},
		{name: "each further raw_exec task", unit: " MB", most: 1.5, find: cell(`raw_exec, PSS`, "MB")},
		{name: "each further exec task", unit: " MB", most: 1.5, find: cell(`exec, PSS`, "MB")},
		{name: "raw_exec, submit → running, p50", unit: " ms", most: 40, find: cell(`raw_exec, submit → running, p50`, "ms")},
		{name: "raw_exec, submit → running, p99", unit: " ms", most: 120, find: cell(`raw_exec, submit → running, p99`, "ms")},
		{name: "exec, submit → running, p50", unit: " ms", most: 80, find: cell(`exec, submit → running, p50`, "ms")},
		{name: "100 raw_exec tasks running", unit: " s", most: 2.5, find: cell(`raw_exec, 100 tasks`, "ms"), scale: 1e-3},
		{name: "100 exec tasks running", unit: " s", most: 2.5, find: cell(`exec, 100 tasks`, "ms"), scale: 1e-3},
	}},
	{name: "node", root: true, commands: []string{
		buildAgentbench,
		agentbench + "node",
	}, rows: []row{
		{name: "idle node of steppe init, memory", unit: " MB", most: 60, find: cell(`idle node, PSS`, "MB")},
		{name: "of that, anonymous", unit: " MB", most: 25, find: cell(`idle node, anonymous`, "MB")},
		{name: "first container after an idle time, later than the next by", unit: " ms", most: 100, find: cell(`first container`, "ms")},
	}},
	{name: "command", commands: []string{
		"bench/released.sh",
		"go run ./bench/commandbench -rounds {300,30}",
	}, rows: []row{
		{name: "steppe version", unit: " ms", find: cell("version, elapsed, Steppe", "ms")},
		{name: "the same, against the last release", unit: "×",
			find: cell("version, elapsed, Steppe", "ms"), per: cell("version, elapsed, last release", "ms"), without: "not built"},
	}},
	{name: "containers", root: true, commands: []string{
		"internal/tools/setup/setup.sh podman runc",
		"bench/released.sh",
		buildAgentbench,
		agentbench + "containers",
	}, rows: []row{
		{name: "submit → running, p50", unit: " ms", most: 90, find: cell(`container, submit`, "ms")},
		{name: "the same, against podman run -d without a network", unit: "×", most: 0.3,
			find: cell(`container, submit`, "ms"), per: cell(`podman run`, "ms"), without: "no podman"},
		{name: "100 containers running", unit: " s", most: 4, find: cell(`100 containers`, "ms"), scale: 1e-3},
		{name: "the same, against the last release", unit: "×", most: 0.6,
			find: cell(`100 containers`, "ms"), per: cell(`last release, 100`, "ms"), without: "not built"},
		{name: "each further container", unit: " MB", most: 0.5, find: cell(`\w+, PSS`, "MB")},
		{name: "100 MB pulled and unpacked", unit: " s", most: 2.4, find: cell(`pull and unpack`, "ms"), scale: 1e-3},
	}},
	{name: "builds", root: true, commands: []string{
		buildAgentbench,
		agentbench + "builds",
	}, rows: []row{
		buildRow("first build", 1), buildRow("cold build", 1), buildRow("changed source file", 0.5),
		{name: "unchanged deploy", unit: " ms", most: 1000, find: cell("unchanged deploy", "ms")},
		contextRow("1 GB, command"), contextRow("1 GB, agent and plugins"), contextRow("100,000 files, command"),
		contextRow("100,000 files, agent and plugins"),
	}},
	{name: "services", root: true, commands: []string{
		goBench("drivers/network/bridge", "Service(Connect|Lookup)$", "{3s,1s}"),
		goBench("internal/test/faults", "Services$", "{5x,1x}"),
	}, rows: []row{
		{name: "a connection by the virtual address, more than a direct one", unit: " µs", most: 100, find: metric("ServiceConnect", "extra-us")},
		{name: "lookups on one node", unit: "/s", least: 10_000, find: metric("ServiceLookup", "lookups/s")},
		{name: "check fails → out on all nodes, worst", unit: " ms", most: 1000, find: metric("Services", "ms/check")},
		{name: "machine lost → out on all nodes, worst", unit: " ms", most: 5000, find: metric("Services", "ms/loss")},
		{name: "rules flushed → back, worst", unit: " ms", most: 5000, find: metric("Services", "ms/flush")},
	}},
	{name: "releases", root: true, commands: []string{
		goBench("internal/test/faults", "Releases$", "{7x,1x}"),
	}, rows: []row{
		{name: "env set → served by all three nodes, median", unit: " ms", most: 3000, find: metric("Releases", "ms/set")},
		{name: "a release that crashes has failed and is taken back, worst", unit: " ms", most: 15_000, find: metric("Releases", "ms/crash")},
	}},
	{name: "ingress", root: true, commands: []string{
		"internal/tools/setup/setup.sh nginx-light wrk nghttp2-client",
		"go build -o bin/ingressbench ./bench/ingressbench",
		isolated + "bin/ingressbench -rounds {15,1} -seconds 1",
	}, rows: slices.Concat(ingressRows("plain"), ingressRows("TLS"), ingressRows("HTTP/2"), []row{
		{name: "1,000 routes against one", unit: "×", most: 1.2, find: cell("plain, many routes", "µs"), per: cell("plain, Steppe", "µs")},
		{name: "TLS behind a login, against without one", unit: "×", most: 1.2, find: cell("TLS, login", "µs"), per: cell("TLS, Steppe", "µs")},
		{name: "idle proxy, memory", unit: " MB", most: 25, find: cell("idle memory", "MB")},
	})},
	{name: "idle", root: true, commands: []string{
		buildAgentbench,
		agentbench + "idle",
	}, rows: []row{
		{name: "first answer from zero, median", unit: " ms", most: 500, find: cell(`first answer from zero`, "ms")},
		{name: "the same, worst", unit: " ms", most: 500, find: cell(`the slowest first answer`, "ms")},
		{name: "with a health check, median", unit: " ms", most: 500, find: cell(`with a check`, "ms")},
		{name: "100 waiting requests all served, median", unit: " ms", find: cell(`100 waiting requests`, "ms")},
	}},
	{name: "usage", root: true, commands: []string{
		goBench("agent/client/usage", "Pass$", "{1000x,100x}"),
		goBench("agent/client/usage", "Histories$", "1x"),
		goBench("agent/server/observe/usage", "History$", "{20x,1x}"),
	}, rows: []row{
		{name: "sampling 100 tasks, share of a core", unit: " %", most: 0.3, find: metric("Pass", "%core")},
		{name: "a day of their history on the node", unit: " MB", most: 5, find: metric("Histories", "MB")},
		{name: "a day of 10,000 allocations on a server", unit: " MB", most: 100, find: metric("History", "MB")},
	}},
	{name: "history", commands: []string{
		goBench("agent/server/observe/history", "Month$", "1x {,-short}"),
		goBench("agent/server", "HistoryCost$", "{250x,3x}"),
	}, rows: []row{
		{name: "timeline of 30 days of 1,000 starts, processor time", unit: " ms", most: 300, find: metric("Month", "timeline-ms")},
		{name: "-at in them, processor time", unit: " ms", most: 1000, find: metric("Month", "at-ms")},
		{name: "their size on disk", unit: " MB", most: 200, find: metric("Month", "MB")},
		{name: "that timeline in ten times the history", unit: "×", most: 1.2, find: metric("Month", "timeline-times"), without: "not in a quick run"},
		{name: "-at in ten times the history", unit: "×", most: 1.2, find: metric("Month", "at-times"), without: "not in a quick run"},
		{name: "1,000 jobs submitted → running, against a server without a history", unit: "×", most: 1.05, find: metric("HistoryCost", "time-times")},
		{name: "the same in processor time", unit: "×", find: metric("HistoryCost", "cpu-times")},
	}},
	{name: "logs", commands: []string{
		"internal/tools/setup/setup.sh zstd",
		goBench("agent/client/pastlogs", "Search$", "{7x,2x}"),
	}, rows: []row{
		{name: "100 MB searched for a word, processor time", unit: " ms", find: metric("Search/literal", "ms/steppe")},
		{name: "that speed, against zstdgrep's", unit: "×", least: 0.5, find: metric("Search/literal", "times")},
		{name: "the same for a regular expression, processor time", unit: " ms", find: metric("Search/expression", "ms/steppe")},
		{name: "its speed, against zstdgrep's", unit: "×", least: 0.5, find: metric("Search/expression", "times")},
		{name: "an expression of character classes only, speed against zstdgrep's", unit: "×", find: metric("Search/classes", "times")},
	}},
	{name: "templates", root: true, commands: []string{
		buildAgentbench,
		agentbench + "templates",
		goBench("agent", "Watch$/idle-1000", "{30x,5x}"),
	}, rows: []row{
		{name: "submit → running, p50, more with a template", unit: " ms", most: 15, find: cell(`a template adds`, "ms")},
		{name: "var put → 100 raw_exec tasks restarted once", unit: " s", most: 2, find: cell(`raw_exec, var put`, "ms"), scale: 1e-3},
		{name: "the same for exec tasks", unit: " s", most: 2, find: cell(`exec, var put`, "ms"), scale: 1e-3},
		{name: "the same for containers", unit: " s", most: 2, find: cell(`docker, var put`, "ms"), scale: 1e-3},
		{name: "1,000 watched variables, server included, share of a core", unit: " %", most: 1, find: metric("Watch/idle-1000", "%core")},
	}},
	{name: "backup", root: true, commands: []string{
		"internal/tools/setup/setup.sh restic",
		"go build -o bin/backupbench ./bench/backupbench",
		"bin/backupbench -rounds {3,1} -large {3000,400} -files {100000,10000} " +
			"-bucket-files {20000,2000} -bucket-large {1000,100} -unchanged {300000,10000}",
	}, rows: []row{
		{name: "300 MB backed up", unit: " s", find: cell("usual, first backup, Steppe", "ms"), scale: 1e-3},
		{name: "the same against restic", unit: "×", most: 1, find: cell("usual, first backup, Steppe", "ms"), per: cell("usual, first backup, restic", "ms")},
		{name: "bytes stored, against restic", unit: "×", find: cell("usual, stored, Steppe", "MB"), per: cell("usual, stored, restic", "MB")},
		{name: "unchanged again", unit: " ms", most: 1000, find: cell("usual, unchanged, Steppe", "ms")},
		{name: "stored for that", unit: " kB", most: 1000, find: cell("usual, added, Steppe", "kB")},
		{name: "restored with owners, modes, times, links, holes and attributes", unit: " s", most: 4, find: cell("usual, restore, Steppe", "ms"), scale: 1e-3},
		{name: "100,000 files backed up, against restic", unit: "×", find: cell("many, first backup, Steppe", "ms"),
			per: cell("many, first backup, restic", "ms")},
		{name: "unchanged again, 100,000 files", unit: " s", find: cell("many, unchanged, Steppe", "ms"), scale: 1e-3},
		{name: "stored for that, 100,000 files", unit: " kB", most: 1000, find: cell("many, added, Steppe", "kB")},
		{name: "peak memory of a backup, 300 MB", unit: " MB", find: cell("usual, backup memory, Steppe", "MB")},
		{name: "the same at 3 GB", unit: " MB", find: cell("large, backup memory, Steppe", "MB")},
		{name: "the same at 100,000 files", unit: " MB", find: cell("many, backup memory, Steppe", "MB")},
		{name: "the larger of those two against 300 MB", unit: "×", most: 1.25,
			find: cell("(?:large|many), backup memory, Steppe", "MB"), per: cell("usual, backup memory, Steppe", "MB")},
		{name: "peak memory of a restore, the worst of the three", unit: " MB", find: cell(`\w+, restore memory, Steppe`, "MB")},
		{name: "restic's peak memory of a backup, the worst of the three", unit: " MB", find: cell(`\w+, backup memory, restic`, "MB")},
		{name: "20,000 small files restored from a bucket 100 ms away, against restic", unit: "×", most: 1,
			find: cell("small files from a bucket, Steppe", "ms"), per: cell("small files from a bucket, restic", "ms")},
		{name: "the same for one file of 1 GB", unit: "×", most: 1,
			find: cell("large file from a bucket, Steppe", "ms"), per: cell("large file from a bucket, restic", "ms")},
		{name: "pause for 300,000 unchanged files, on a busy machine", unit: " ms", most: 2000, find: cell("pause for unchanged files", "ms")},
	}},
	{name: "copies", root: true, commands: []string{
		"./internal/tools/setup/setup.sh postgresql",
		goBench("internal/test/faults", "Backups$", "{20x,2x}"),
		goBench("internal/test/faults", "Drain$", "{7x,2x}"),
		goBench("internal/test/faults", "Promotion$", "{3x,1x}"),
	}, rows: []row{
		{name: "backups of PostgreSQL that restore to a consistent database", least: 20, find: metric("Backups", "consistent")},
		{name: "longest time without a commit during them", unit: " ms", most: 2000, find: metric("Backups", "ms/pause")},
		{name: "drain of its node, time without a commit", unit: " ms", most: 5000, find: metric("Drain", "ms/undisturbed")},
		{name: "the same, worst of six more with an agent killed", unit: " ms", most: 5000, find: metric("Drain", "ms/killed")},
		{name: "machine off, promote → first commit, worst", unit: " ms", most: 10_000, find: metric("Promotion", "ms/up")},
		{name: "commits lost with a standby every 10 s, worst", unit: " ms", most: 15_000, find: metric("Promotion", "ms/lost")},
	}},
	{name: "push", root: true, commands: []string{
		"internal/tools/setup/setup.sh skopeo docker-registry openssl",
		goBench("internal/test/faults", "Push$", "{3x,1x}") + " -push-mb {1024,64}",
	}, rows: []row{
		{name: "1 GB pushed to an agent", unit: " s", find: metric("Push", "s/agent")},
		{name: "that, against docker-registry", unit: "×", most: 1, find: metric("Push", "s/agent"), per: metric("Push", "s/peer")},
		{name: "the same through the registry's route", unit: "×", most: 1, find: metric("Push", "s/route"), per: metric("Push", "s/peer")},
		{name: "the same with three machines and two copies", unit: "×", find: metric("Push", "s/three"), per: metric("Push", "s/peer")},
		{name: "peak memory of any agent", unit: " MB", most: 150, find: metric("Push", "MB/agent")},
	}},
	{name: "dumps", root: true, commands: []string{
		goBench("internal/test/faults", "Dumps$", "1x") + " -dump-mb {2048,64}",
	}, rows: slices.Concat(
		dumpRows("sql", "2 GB of SQL into PostgreSQL"), dumpRows("custom", "the same in the custom format"), dumpRows("mariadb", "2 GB into MariaDB"),
	)},
	{name: "postgres", root: true, commands: []string{
		"internal/tools/setup/setup.sh postgresql patroni python3-etcd etcd-server pgbackrest",
		goBench("internal/test/faults", "Postgres$", "1x") + " -postgres-turns {5,1} -postgres-seconds {15,3} -postgres-mb {2048,64}",
	}, rows: []row{
		{name: "power cut of the primary → writes resume, worst", unit: " s", most: 15, find: metric("Postgres/failover", "s/worst")},
		{name: "the median, against Patroni's", unit: "×", most: 0.5,
			find: metric("Postgres/failover", "s/cut"), per: metric("Postgres/failover", "s/patroni")},
		{name: "writes stop in a planned switch, worst", unit: " s", most: 3, find: metric("Postgres/failover", "s/switch")},
		{name: "pgbench with a replica", unit: "/s", find: metric("Postgres/pair", "tps")},
		{name: "the same, against a pair set up by hand on the cluster's network", unit: "×", least: 0.9, find: metric("Postgres/pair", "tps-tunneled")},
		{name: "the same, against one on the machines' unencrypted network", unit: "×", least: 0.9, find: metric("Postgres/pair", "tps-direct")},
		{name: "2 GB restored to an instant", unit: " s", find: metric("Postgres/pair", "s/restore")},
		{name: "the same, against pgBackRest", unit: "×", most: 1, find: metric("Postgres/pair", "restore-times")},
	}},
	{name: "network", root: true, commands: []string{
		goBench("internal/test/faults", "Tunnel$", "{10x,2x}"),
	}, rows: []row{
		{name: "download between two machines, from a published port", unit: " Gbit/s", find: metric("Tunnel", "Gbit/direct")},
		{name: "the same through the tunnel", unit: " Gbit/s", least: 1, find: metric("Tunnel", "Gbit/tunnel")},
		{name: "round trip that the tunnel adds, median", unit: " ms", most: 0.5, find: metric("Tunnel", "ms/added")},
		{name: "download within a machine, against the network off", unit: "×", least: 0.9, find: metric("Tunnel", "routed/bridged")},
		{name: "stall when the tunnel's process is killed, worst of four", unit: " ms", most: 2000, find: metric("Tunnel", "ms/stall")},
	}},
	{name: "policy", root: true, commands: []string{
		goBench("internal/test/faults", "PolicyChange$", "{10x,2x}"),
		"go run ./bench/fleet -nodes 100 -joins {50,10} -steady {10s,2s}",
		"go run ./bench/fleet -nodes 1000 -joins {50,10} -steady {10s,2s}",
	}, rows: []row{
		{name: "a changed rule in force, 1,000 allocations, worst", unit: " ms", most: 1000, find: metric("PolicyChange", "ms/job")},
		{name: "the same with a label that no rule has read before", unit: " ms", most: 1000, find: metric("PolicyChange", "ms/label")},
		{name: "a node joins 100 others, sent", unit: " kB", find: cell("joining 100, sent", "kB")},
		{name: "a node joins 1,000 others, sent", unit: " kB", find: cell("joining 1000, sent", "kB")},
		{name: "the larger against the smaller, by node", unit: "×", most: 1.1, find: cell("joining 1000, sent by node", "B"),
			per: cell("joining 100, sent by node", "B")},
		{name: "a node joins 100 others, CPU of three servers", unit: " ms", find: cell("joining 100, processor time", "ms")},
		{name: "a node joins 1,000 others, CPU of three servers", unit: " ms", find: cell("joining 1000, processor time", "ms")},
		{name: "the larger against the smaller", unit: "×", most: 10, find: cell("joining 1000, processor time", "ms"),
			per: cell("joining 100, processor time", "ms")},
	}},
	{name: "kubernetes", root: true, commands: []string{
		goBench("internal/test/faults", "Kubernetes$", "{15x,3x}"),
		goBench("internal/test/faults", "KubernetesWrites$", "{3x,1x}"),
	}, rows: []row{
		{name: "Deployment created → its pod running, median", unit: " ms", most: 200, find: metric("Kubernetes", "ms/start")},
		{name: "10,000 pods listed as a table", unit: " ms", most: 1000, find: metric("Kubernetes", "ms/table")},
		{name: "the same as whole objects", unit: " ms", most: 1000, find: metric("Kubernetes", "ms/objects")},
		{name: "a write among 1,000 objects, processor time", unit: " ms", find: metric("KubernetesWrites", "ms/large")},
		{name: "that, against one among 10", unit: "×", most: 2, find: metric("KubernetesWrites", "times")},
		{name: "the slowest Lease beside a write that converts 500 workloads", unit: " ms", most: 100, find: metric("KubernetesWrites", "ms/lease")},
	}},
	{name: "apiserver", root: true, commands: []string{
		goBench("internal/test/faults", "KubernetesOriginal$", "{7x,1x}"),
	}, rows: []row{
		{name: "ConfigMaps created by eight clients", unit: "/s", find: metric("KubernetesOriginal", "writes/steppe")},
		{name: "that, against kube-apiserver with etcd", unit: "×", least: 2,
			find: metric("KubernetesOriginal", "writes/steppe"), per: metric("KubernetesOriginal", "writes/original")},
		{name: "2,000 of them listed again", unit: " ms", find: metric("KubernetesOriginal", "ms/list-steppe")},
		{name: "that time, against kube-apiserver's", unit: "×", most: 0.5,
			find: metric("KubernetesOriginal", "ms/list-steppe"), per: metric("KubernetesOriginal", "ms/list-original")},
		{name: "their first list, against kube-apiserver's", unit: "×", most: 0.5,
			find: metric("KubernetesOriginal", "ms/first-steppe"), per: metric("KubernetesOriginal", "ms/first-original")},
	}},
	{name: "growth", root: true, commands: []string{
		goBench("internal/test/faults", "Growth$", "{5x,1x}"),
	}, rows: []row{
		growthRow("configmap-keys", "keys of a ConfigMap, 80,000 against 8,000"),
		growthRow("applied-keys", "the same, by server-side apply and a merge patch"),
		growthRow("custom-keys", "keys of a custom object, 100,000 against 10,000"),
		growthRow("containers", "containers that mount 2,000 keys, 100 against 10"),
		growthRow("list", "one list, 30 MB against 3"),
		growthRow("rules", "rules of a Role, 20,000 against 2,000"),
		growthRow("properties", "properties of a schema, 10,000 against 1,000"),
		growthRow("hosts", "hosts of routes, 10,000 against 1,000"),
		growthRow("import", "files of an import, 20,000 against 2,000"),
		growthRow("configmaps", "ConfigMaps of 1 MB, 300 against 30"),
		growthRow("jobs", "unplaced jobs, 1,000 against 100"),
	}},
	{name: "access", commands: []string{
		goBench("agent", "Access$", "{20s,3s}"),
	}, rows: []row{
		{name: "reads a second, against an open agent", unit: " %", least: 95, find: metric("Access/read", "%rate")},
		{name: "writes a second, with the audit log", unit: " %", least: 95, find: metric("Access/write", "%rate")},
	}},
	{name: "scheduler", commands: []string{
		"GOMAXPROCS=1 " + goBench("sched", "Process1000$", "{3s,1x}"),
		"GOMAXPROCS=1 " + goBench("sched/place", "Spread$/^datacenters$", "{3s,1x}"),
	}, rows: []row{
		{name: "placements, 1,000 on 10,000 nodes", unit: "/s", least: 50_000, find: metric("Process1000", "placements/s")},
		{name: "node choices with affinity and spread", unit: "/s", least: 100_000, find: metric("Spread/datacenters", "placements/s")},
	}},
	{name: "state", commands: []string{
		"GOMAXPROCS=1 " + goBench("fsm", "ApplyPlan$", "{3x,1x}"),
		goBench("fsm", "Million$", "1x {,-short}"),
	}, rows: []row{
		{name: "placements applied on one core", unit: "/s", least: 100_000, find: metric("ApplyPlan", "placements/s")},
		{name: "a million allocations, heap of each", unit: " B", most: 1500, find: metric("Million", "heapB/alloc")},
		{name: "their snapshot written", unit: " s", most: 12, find: metric("Million", "write-s")},
		{name: "their snapshot restored", unit: " s", most: 12, find: metric("Million", "restore-s")},
	}},
	{name: "server", commands: []string{
		goBench("agent/server", "Placements$", "1x"),
	}, rows: []row{
		{name: "placements, one job of 50,000", unit: "/s", least: 25_000, find: metric("Placements/one", "placements/s")},
		{name: "500 jobs of 100", unit: "/s", least: 15_000, find: metric("Placements/many", "placements/s")},
		{name: "50 jobs of 200, affinity and spread", unit: "/s", least: 8_000, find: metric("Placements/choosy", "placements/s")},
		{name: "CPU a placement, 10,000 nodes against 1,000", unit: "×", most: 1.5,
			find: metric("Placements/large/nodes=10000", "cpu-µs/placement"), per: metric("Placements/large/nodes=1000", "cpu-µs/placement")},
	}},
	{name: "million", fullOnly: true, commands: []string{
		goBench("agent/server", "MillionPlacements$", "1x"),
		goBench("agent/server", "Decision$", "3000x"),
	}, rows: []row{
		{name: "a million placements", unit: " s", most: 90, find: metric("MillionPlacements", "s/million")},
		{name: "peak memory, nodes included", unit: " GB", most: 6, find: metric("MillionPlacements", "GB")},
		{name: "one more job beside 100,000 allocations, p99", unit: " ms", most: 10, find: metric("Decision/each=10", "p99-ms")},
		{name: "one more job beside a million, p99", unit: " ms", most: 10, find: metric("Decision/each=100", "p99-ms")},
	}},
	{name: "whatif", commands: []string{
		goBench("agent/server/schedule/whatif", "WhatIf$/(=1000|datacenter|drain|50000)", "{3x,1x}"),
	}, rows: []row{
		{name: "a tenth of the nodes lost", unit: " s", most: 5, find: metric("WhatIf/lose=1000", "ns/op"), scale: 1e-9},
		{name: "a third of the nodes lost", unit: " s", most: 5, find: metric("WhatIf/lose=datacenter", "ns/op"), scale: 1e-9},
		{name: "a rack drained", unit: " s", most: 5, find: metric("WhatIf/drain=rack", "ns/op"), scale: 1e-9},
		{name: "50,000 more instances", unit: " s", most: 5, find: metric("WhatIf/scale=+50000", "ns/op"), scale: 1e-9},
	}},
	{name: "raft", commands: []string{
		"go run ./bench/raftbench -for {10s,2s}",
		"go run ./bench/raftbench -for {10s,2s} -servers 3",
		"go run ./bench/raftbench -for {10s,2s} -writers 1",
		"go run ./bench/raftbench -for {30s,2s} -servers 3 -allocs {1000000,20000}",
	}, rows: []row{
		{name: "writes, one server", unit: "/s", least: 15_000, find: `^servers 1, writers 64: #/s`},
		{name: "writes, three servers", unit: "/s", least: 8_000, find: `^servers 3, writers 64: #/s.* ms; raw`},
		{name: "one writer, p50", unit: " ms", find: `writers 1: [^,]*, p50 # ms`},
		{name: "the same against a raw append and fsync", unit: "×", most: 2, find: `writers 1: [^,]*, p50 # ms`, per: `writers 1: .* # ms before`},
		{name: "longest gap, three servers, snapshot of a million", unit: " ms", most: 250, find: `gap # ms \(snapshot`},
	}},
	{name: "failover", root: true, commands: []string{
		goBench("internal/test/chaos", "Failover$/kill", "{50x,3x}"),
		goBench("internal/test/chaos", "Failover$/(freeze|term|handover)", "{20x,2x}"),
	}, rows: []row{
		{name: "leader killed, median", unit: " ms", most: 1200, find: metric("Failover/kill", "ms/median")},
		{name: "leader killed, worst", unit: " ms", most: 3000, find: metric("Failover/kill", "ms/worst")},
		{name: "leader frozen, median", unit: " ms", most: 1200, find: metric("Failover/freeze", "ms/median")},
		{name: "leader frozen, worst", unit: " ms", most: 3000, find: metric("Failover/freeze", "ms/worst")},
		{name: "leader ended by SIGTERM, worst", unit: " ms", most: 300, find: metric("Failover/term", "ms/worst")},
		{name: "leadership handed over, worst", unit: " ms", most: 300, find: metric("Failover/handover", "ms/worst")},
	}},
	{name: "restarts", root: true, fullOnly: true, commands: []string{
		goBench("internal/test/chaos", "RollingRestart$", "1x"),
	}, rows: []row{
		{name: "three servers restarted in turn, each 32 s away, longest gap", unit: " ms", most: 2000, find: metric("RollingRestart", "ms/worst")},
	}},
	{name: "loss", root: true, commands: []string{
		goBench("internal/test/faults", "Loss$", "{10x,2x}"),
	}, rows: []row{
		{name: "machine cut off → its tasks run elsewhere, median", unit: " ms", most: 3000, find: metric("Loss", "ms/median")},
		{name: "the same, worst", unit: " ms", most: 5000, find: metric("Loss", "ms/worst")},
	}},
	{name: "kills", root: true, commands: []string{
		goBench("internal/test/faults", "Kills$", "{100x,5x}"),
	}, rows: []row{
		{name: "50 tasks managed again, median", unit: " ms", find: metric("Kills", "ms/median")},
		{name: "the same, worst", unit: " ms", find: metric("Kills", "ms/worst")},
	}},
	{name: "fleet", commands: []string{
		"go run ./bench/fleet -idle -nodes {10000,1000} -rounds {2,1} -steady {60s,20s}",
	}, rows: []row{
		{name: "10,000 nodes register at once", unit: " s", find: cell(`\d+ nodes register`, "s")},
		{name: "three servers at rest, cores", most: 1, find: cell(`steady state`, "cores")},
		{name: "three servers at rest, memory", unit: " MB", most: 2048, find: cell(`steady state`, "MB")},
		{name: "leader killed → all leases renewed", unit: " s", most: 15, find: cell(`.*renewed their leases`, "s")},
		{name: "slowest write after the election", unit: " s", most: 1, find: cell(`.*slowest write`, "s")},
	}},
	{name: "console", root: true, commands: []string{
		"website/console/build.sh browser",
		"go build -o bin/fleet ./bench/fleet",
		isolated + "bin/fleet -console -nodes {1000,100} -rounds {7,1} -steady {20s,2s}",
	}, rows: []row{
		{name: "first view: page, scripts and styles", unit: " kB", most: 150, find: cell(`first view, \w+ cluster, transferred`, "kB")},
		{name: "overview shown, 10 nodes, median", unit: " ms", most: 300, find: cell(`first view, small cluster, shown`, "ms")},
		{name: "the same with 1,000 nodes and 10,000 instances", unit: " ms", most: 300, find: cell(`first view, large cluster, shown`, "ms")},
		{name: "scrolling the instances, frame, p95", unit: " ms", most: 20, find: cell(`instances, frame, p95`, "ms")},
		{name: "scrolling the nodes, frame, p95", unit: " ms", most: 20, find: cell(`nodes, frame, p95`, "ms")},
		{name: "a key in their search, p95, the slower list", unit: " ms", most: 100, find: cell(`\w+, keystroke`, "ms")},
		{name: "top, first screen, median, the slowest list", unit: " ms", most: 200, find: cell(`top \w+, first screen`, "ms")},
		{name: "top, redraw after a key, median, the slowest list", unit: " ms", most: 200, find: cell(`top \w+, redraw`, "ms")},
		{name: "a viewer of the console, share of a core, the worst page", unit: " %", most: 5, find: cell(`viewer of (?:the|a) `, "%")},
		{name: "a viewer of top, share of a core, the worst list", unit: " %", most: 5, find: cell(`viewer of top`, "%")},
	}},
	{name: "gossip", commands: []string{
		"go test ./agent/gossip -count=1 -v -timeout 2h -run '^TestDetection(OfTenThousand)?$' -members {1000,60}",
	}, rows: []row{
		{name: "failure detected among 1,000, worst", unit: " s", most: 5, find: `cut off: known .* at worst #s`},
		{name: "among 10,000 (modelled), worst", unit: " s", most: 8, find: ` 10000 members: known .* at worst #s`},
	}},
}
