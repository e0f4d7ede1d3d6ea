package httpapi

import (
	"net/http"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/dbscripts"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
)

func (s *Server) dumpRoutes() []Route {
	return []Route{
		put("/v1/database/{id}/restore", "Start an operation that restores a dump, and waits for its upload. `size` is that of the file. "+
			"`as_owner` lets the apps own tables with row-level security.", s.restoreDatabase),
		get("/v1/database/{id}/dump-command", "Read the command that writes a dump to its standard output, for an exec in its instance.", s.dumpCommand),
		put("/v1/operation/{id}/dump", "Upload the dump for a restore that you have started.", s.uploadDump),
		put("/v1/database/{id}/earlier", "Bring back the data from before the last restore of a dump, or remove all such data. "+
			"`all` lets MariaDB's accounts and other databases go back too.", s.undoRestore).
			with(http.MethodDelete, s.discardEarlier),
		put("/v1/database/{id}/upgrade", "Plan or start the operation that moves a PostgreSQL database and its apps to a new one.", s.upgradeDatabase),
		put("/v1/database/{id}/reopen", "Start the operation that starts and opens a database that an upgrade has closed.", s.reopenDatabase),
		put("/v1/database/{id}/import", "Plan or start the operation that copies another server's database into a PostgreSQL database.", s.importDatabase),
	}
}

func (q *request) startRestore(op string, size int64) (*operation.Operation, error) {
	asOwner, err := q.flag("as_owner")
	if err != nil {
		return nil, err
	}
	all, err := q.flag("all")
	if err != nil {
		return nil, err
	}
	r := &msg.DatabaseRestoreRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id"), Op: op, Size: size, AsOwner: asOwner, All: all}
	out, err := call(q, &msg.DatabaseRestore, r)
	return out.Operation, err
}

func (s *Server) restoreDatabase(q *request) (any, error) {
	var size int64
	if text := q.param("size"); text != "" {
		var err error
		if size, err = strconv.ParseInt(text, 10, 64); err != nil {
			return nil, bad("size must be a number of bytes, not %q", text)
		}
	}
	return q.startRestore("", size)
}

func (s *Server) undoRestore(q *request) (any, error) { return q.startRestore(msg.RestoreUndo, 0) }

func (s *Server) discardEarlier(q *request) (any, error) {
	return q.startRestore(msg.RestoreDiscard, 0)
}

// dumpCommand says where to run what.
type dumpCommand struct {
	AllocID, Task string
	Command       []string
}

func (s *Server) dumpCommand(q *request) (any, error) {
	name := q.r.PathValue("id")
	listed, err := callRead(q, &msg.DatabaseList, q.status())
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(listed.Databases, func(d apps.Database) bool { return d.Name == name })
	if i < 0 {
		return nil, model.Errorf(model.CodeNotFound, "no database is named %.80q", name)
	}
	d := listed.Databases[i]
	stored, err := callRead(q, &msg.JobGet, &msg.JobQuery{QueryOptions: q.query, JobID: name})
	if err != nil {
		return nil, err
	}
	if d.AllocID == "" || stored.Job == nil {
		return nil, model.Errorf(model.CodeConflict, "%s is not running", name)
	}
	scripts := dbscripts.Engines[d.Engine]
	user, database := apps.LoginOf(stored.Job)
	return dumpCommand{d.AllocID, apps.MainTask(stored.Job.TaskGroups[0]).Name, scripts.Command(user, database, scripts.Dump, "false")}, nil
}

// uploadDump takes a dump as the request's body.
func (s *Server) uploadDump(q *request) (any, error) {
	st, err := msg.DatabaseUpload.Open(q.r.Context(), q.servers())
	if err != nil {
		return nil, err
	}
	defer st.Close()
	_, err = q.sendBody(st, &msg.ArchivePart{WriteOptions: q.writeOptions(), ID: q.r.PathValue("id")})
	return nil, err
}
