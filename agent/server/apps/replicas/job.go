package replicas

import (
	_ "embed"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// memberScript is stored in jobs, so later leaders must go on understanding the files that it keeps in postgres.RunDir.
//
//go:embed member.sh
var memberScript string

const (
	scriptPath = "local/member.sh"
	// readyCheck begins the health check. A rollout thus waits until a replica is in sync again.
	readyCheck = "[ -e " + postgres.RunDir + "/ready ] || { echo 'it is not in sync yet'; exit 2; }; "
	// copyDeadline is how long a rollout waits for a replica, which may have to copy all data.
	copyDeadline = 24 * time.Hour
)

// HookGuard begins a database's post_start hook. In a pair, the leader runs the hook, because only it knows which server is the primary.
const HookGuard = `[ -z "$` + replica.Env + `" ] || [ "$1" = primary ] || exit 0
`

// HookCleanup ends that hook, which has defined sql. A server that has left a pair stops keeping the log for its replica.
const HookCleanup = `[ -n "$` + replica.Env + `" ] ||
  sql -c "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name ~ '^` + replica.SlotPrefix + `' AND NOT active" >/dev/null
`

// Enable makes a database's job that of a pair.
func Enable(job *model.Job) {
	if apps.Replicated(job) {
		return
	}
	g := job.TaskGroups[0]
	g.Count, g.Update.HealthyDeadline, g.Update.ProgressDeadline = 2, copyDeadline, copyDeadline+time.Hour
	t := apps.MainTask(g)
	t.Env[replica.Env] = job.ID
	t.Config["entrypoint"] = []any{"/bin/sh", "/" + scriptPath}
	labels, _ := t.Config["labels"].(map[string]any)
	if labels != nil || t.Config["labels"] == nil { // with labels in another form, the script assumes the usual entrypoint
		labels = maps.Collect(maps.All(labels))
		labels[footprint.KeepsEntrypoint], t.Config["labels"] = "true", labels
	}
	script := model.NewTemplate()
	script.DestPath = scriptPath
	t.Templates = append(t.Templates, script)
	RenewScript(job)
	editChecks(t, func(command string) string { return readyCheck + command })
}

// RenewScript gives the job of a pair this version's member.sh. It does nothing for a single server.
func RenewScript(job *model.Job) {
	for _, f := range apps.MainTask(job.TaskGroups[0]).Templates {
		if f.DestPath == scriptPath {
			f.EmbeddedTmpl = "log_in() {\n" + postgres.Login() + "}\n" + memberScript
		}
	}
}

// Disable undoes Enable.
func Disable(job *model.Job) {
	if !apps.Replicated(job) {
		return
	}
	g, usual := job.TaskGroups[0], model.NewTaskGroup(job).Update
	g.Count, g.Update.HealthyDeadline, g.Update.ProgressDeadline = 1, usual.HealthyDeadline, usual.ProgressDeadline
	t := apps.MainTask(g)
	delete(t.Env, replica.Env)
	delete(t.Config, "entrypoint")
	labels, _ := t.Config["labels"].(map[string]any)
	delete(labels, footprint.KeepsEntrypoint)
	t.Templates = slices.DeleteFunc(t.Templates, func(f *model.Template) bool { return f.DestPath == scriptPath })
	editChecks(t, func(command string) string { return strings.TrimPrefix(command, readyCheck) })
}

func editChecks(t *model.Task, edit func(command string) string) {
	for _, s := range t.Services {
		for _, c := range s.Checks {
			if c.Command == "/bin/sh" && len(c.Args) == 2 {
				c.Args = []string{c.Args[0], edit(c.Args[1])}
			}
		}
	}
}
