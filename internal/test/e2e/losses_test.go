package e2e

import (
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// cannot marks a door at which a change cannot be asked for.
const cannot = "-"

// A loss is a destructive change, with the ways to ask for it at each door. Several ways are separated by semicolons. NS stands for the
// namespace, and VOLUME for the ID of the volume.
type loss struct {
	name  string
	given func(*scene)
	// files are in a directory named shop, which is also the name of the set of the given jobs.
	files map[string]string
	// refusal is a part of every door's answer. If it is empty, every door makes the change. The volume stays in either case.
	refusal string
	// forcible is set if a user can say that the change is meant. A coding agent cannot.
	forcible bool

	// command and apply are command lines, and mcp is a tool. The others are requests: one with a file's name sends that, and one
	// to /v1/apply uploads all files with the options that follow.
	command, nomad, apply, kubectl, console, mcp string
}

var losses = []loss{{
	name: "delete an attached database", given: withDatabase, files: map[string]string{"web.json": storingJob("web", "")},
	refusal: "db is attached to shop",
	command: "job delete db; job stop -purge db; db delete db; deploy -prune shop", nomad: "DELETE /v1/job/db?purge=true",
	apply: "apply -prune shop; apply -prune -force shop", kubectl: cannot,
	console: "DELETE /v1/job/db?purge=true; PUT /v1/database/db/delete; PUT /v1/apply Prune", mcp: cannot,
}, {
	name: "replace a database with another job", given: withDatabase, files: map[string]string{"db.json": storingJob("db", "db-data")},
	refusal: `"db" is a database`,
	command: "job run shop/db.json; job run -force shop/db.json", nomad: "PUT /v1/jobs db.json", apply: "apply shop",
	kubectl: "POST /apis/apps/v1/namespaces/NS/deployments db", console: "PUT /v1/apply", mcp: "deploy",
}, {
	name: "delete the volume of an attached database that does not run", given: withDatabase,
	refusal: "db is attached to shop",
	command: "volume delete db-data; volume delete -forever -yes db-data", nomad: "DELETE /v1/volume/host/VOLUME", apply: cannot,
	kubectl: cannot, console: "DELETE /v1/volume/host/VOLUME?trash=true", mcp: cannot,
}, {
	name: "drop a volume's mount", given: withData, files: map[string]string{"web.json": storingJob("web", "")},
	refusal: "would no longer mount the volume NS/data at /data", forcible: true,
	command: "job run shop/web.json; run shop/web.json; deploy shop", nomad: "PUT /v1/jobs web.json", apply: "apply shop",
	kubectl: cannot, console: "PUT /v1/apply", mcp: "deploy",
}, {
	name: "rename a volume", given: withData, files: map[string]string{"web.json": storingJob("web", "fresh")},
	refusal: "would leave the volume NS/data behind", forcible: true,
	command: "job run shop/web.json", nomad: "PUT /v1/jobs web.json", apply: "apply shop", kubectl: cannot, console: "PUT /v1/apply", mcp: "deploy",
}, {
	name: "rename a job and its volume", given: withData, files: map[string]string{"site.json": storingJob("site", "site-data")},
	refusal: "would leave the volume NS/data behind", forcible: true,
	command: "deploy -prune -name shop shop", nomad: cannot, apply: "apply -prune -set shop shop; apply -set shop shop", kubectl: cannot,
	console: "PUT /v1/apply Prune; PUT /v1/apply", mcp: cannot,
}, {
	name: "rename a job that keeps its volume", given: withData, files: map[string]string{"site.json": storingJob("site", "data")},
	command: "deploy -prune -name shop shop", nomad: cannot, apply: "apply -prune -set shop shop", kubectl: cannot,
	console: "PUT /v1/apply Prune", mcp: cannot,
}, {
	name: "move a job with a volume to another namespace", given: withData,
	files:   map[string]string{"web.json": movedTo("NS-new", storingJob("web", "data"))},
	refusal: "job NS-new/web would leave the volume NS/data behind", forcible: true,
	command: "deploy -prune -name shop shop", nomad: cannot, apply: "apply -prune -set shop shop; apply -set shop shop", kubectl: cannot,
	console: "PUT /v1/apply Prune; PUT /v1/apply", mcp: cannot,
}, {
	name: "delete or prune a job, and not its volume", given: withData, files: map[string]string{"other.json": storingJob("other", "")},
	command: "job delete web; job stop web", nomad: "DELETE /v1/job/web?purge=true", apply: "apply -prune -set shop shop", kubectl: cannot,
	console: "DELETE /v1/job/web?purge=true; PUT /v1/apply Prune", mcp: cannot,
}, {
	name: "drop a pod's claim, which stays as in Kubernetes", given: withPod, files: map[string]string{"web.json": podWith("web", "")},
	command: "job run shop/web.json", nomad: cannot, apply: "apply shop", kubectl: "PUT /apis/apps/v1/namespaces/NS/deployments/web web.json",
	console: "PUT /v1/apply", mcp: cannot,
}, {
	name: "join or prune the set of another directory of the same name", given: withData, files: map[string]string{"wiki.json": storingJob("wiki", "")},
	refusal: "nothing in common with these files but their directory's name",
	command: "job run shop; deploy shop; deploy -prune shop", nomad: cannot, apply: "apply shop; apply -prune shop; apply -prune -force shop",
	kubectl: cannot, console: cannot, mcp: "deploy",
}, {
	name: "replace the source code of another directory of the same name", given: withCode, files: map[string]string{"Dockerfile": "FROM scratch\n"},
	refusal: "only its directory's name in common",
	command: "deploy shop", nomad: cannot, apply: cannot, kubectl: cannot, console: cannot, mcp: "deploy",
}, {
	name: "prune in a namespace that the files do not mention", given: withJobElsewhere, files: map[string]string{"web.json": storingJob("web", "data")},
	refusal: "a namespace that these files do not mention",
	command: "deploy -prune shop", nomad: cannot, apply: "apply -prune shop", kubectl: cannot, console: cannot, mcp: cannot,
}, {
	name: "prune the job of a file that cannot be read", given: withData,
	files:   map[string]string{"web.hcl": `Job "web" {}`, "other.json": storingJob("other", "")},
	refusal: "a file that could not be read", forcible: true,
	command: "deploy -prune -name shop shop", nomad: cannot, apply: "apply -prune -set shop shop", kubectl: cannot,
	console: "PUT /v1/apply Prune", mcp: cannot,
}, {
	name: "delete a volume in use", given: withWriter,
	refusal: "is in use by allocation",
	command: "volume delete data; volume delete -force -forever -yes data", nomad: "DELETE /v1/volume/host/VOLUME", apply: cannot,
	kubectl: cannot, console: "DELETE /v1/volume/host/VOLUME?trash=true", mcp: cannot,
}, {
	name: "delete a namespace with data", given: func(s *scene) { s.addVolume("data") },
	refusal: `volumes, such as "data"`,
	command: "namespace delete NS", nomad: "DELETE /v1/namespace/NS", apply: cannot, kubectl: "DELETE /api/v1/namespaces/NS",
	console: "DELETE /v1/namespace/NS", mcp: cannot,
}}

func TestEveryDoorGivesTheSameAnswer(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	house := newHouse(t)
	for _, l := range losses {
		for _, d := range l.doors() {
			t.Run(l.name+"/"+d.name, func(t *testing.T) {
				t.Parallel()
				house.try(t, l, d)
			})
		}
	}
}
