package settings

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// extensionPatience bounds the creation of an extension, which may wait for a lock.
const extensionPatience = 2 * time.Minute

var extensionName = lazy.Regexp(`^\w[\w-]{0,62}$`)

// extensionScript adds the extension $2, if that is not empty, to the database $1, and lists all. The owner can change that
// database's search path and role, so the session sets its own.
var extensionScript = `export PGUSER=postgres PGPASSWORD="$POSTGRES_PASSWORD"
` + postgres.ExportSettings("search_path=public") + postgres.FindHost + `exec psql -XqwAt -d "$1" -v ON_ERROR_STOP=1 -v name="$2" <<'END'
SELECT :'name' OPERATOR(pg_catalog.<>) '' AS adds \gset
\if :adds
CREATE EXTENSION IF NOT EXISTS :"name" CASCADE;
\endif
SET search_path = pg_catalog;
SELECT json_agg(e) FROM (SELECT name, coalesce(installed_version, default_version) AS version, comment, installed_version IS NOT NULL AS installed
  FROM pg_available_extensions ORDER BY name) e;
END`

func (h *Handlers) listExtensions(ctx context.Context, r *msg.IDQuery) (*msg.ExtensionsResponse, error) {
	return h.extensions(ctx, r.RequestNamespace(), r.ID, "")
}

func (h *Handlers) addExtension(ctx context.Context, r *msg.ExtensionRequest) (*msg.ExtensionsResponse, error) {
	if !extensionName().MatchString(r.Extension) {
		return nil, invalid("%.70q is not the name of an extension: see steppe db extension list", r.Extension)
	}
	return h.extensions(ctx, r.RequestNamespace(), r.Name, r.Extension)
}

// extensions lists those of a database, after adding one unless add is empty.
func (h *Handlers) extensions(ctx context.Context, namespace, name, add string) (*msg.ExtensionsResponse, error) {
	if _, err := h.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap := h.Store.Snapshot()
	job := snap.Job(namespace, name)
	switch {
	case job == nil || !verdict.IsDatabase(job):
		return nil, errNoDatabase(name)
	case job.Meta[apps.MetaDatabase] != "postgres":
		return nil, invalid("%s is %s, and only postgres has extensions", name, job.Meta[apps.MetaDatabase])
	}
	task := serverOf(job).Task.Name
	a := seq.Find(snap.AllocsByJob(namespace, name), func(a *model.Allocation) bool { return isServing(snap, a) })
	if a == nil {
		return nil, conflict("%s does not run: see steppe explain %s", name, hint.InNamespace(namespace, name))
	}
	ctx, cancel := context.WithTimeout(ctx, extensionPatience)
	defer cancel()
	_, database := apps.LoginOf(job)
	listed := remoteexec.Output{Limit: 1 << 20}
	args := remoteexec.Shell(extensionScript, database, add)
	err := remoteexec.Run(ctx, h.Node(a.NodeID), a, remoteexec.Command{Task: task, Args: args, Out: &listed})
	if refusal, failed := errors.AsType[*remoteexec.ExitError](err); failed {
		return nil, invalid("%s answers: %v", name, refusal)
	} else if err != nil {
		return nil, err
	}
	out := &msg.ExtensionsResponse{}
	err = json.Unmarshal(listed.Bytes, &out.Extensions)
	return out, err
}

// copyExtensions has an empty copy of a database start with the original's extensions, which its owner may not be allowed to add.
func (h *Handlers) copyExtensions(ctx context.Context, from, to *model.Job) error {
	out, err := h.extensions(rpc.AsLeader(ctx, "steppe"), from.Namespace, from.ID, "")
	if err != nil {
		return model.Errorf(model.CodeOf(err), "the extensions of the app's database are not known: %w", err)
	}
	installed := slices.DeleteFunc(out.Extensions, func(e apps.Extension) bool { return !e.Installed || !extensionName().MatchString(e.Name) })
	serverOf(to).Task.Env["APP_EXTENSIONS"] = strings.Join(seq.Map(installed, func(e apps.Extension) string { return e.Name }), " ")
	return nil
}
