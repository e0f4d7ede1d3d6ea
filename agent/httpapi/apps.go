package httpapi

import (
	"net/http"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/apps"
)

func (s *Server) appRoutes() []Route {
	return []Route{
		get("/v1/app/{id}", "Read an app's services with their settings, its cron jobs and its databases, or create an app.", s.readApp).
			with(http.MethodPut, s.createApp),
		get("/v1/app/{id}/variables", "Read the variables that were set for an app, with the values of its secrets.", s.readAppValues),
		put("/v1/app/{id}/settings", "Change an app's settings in one release, or add or remove a cron job.", s.changeApp),
		put("/v1/env-source/values", "For a run of an app's env source: release the variables that its command has printed.", s.takeSourced),
		get("/v1/apps", "List the apps, each with its status.", s.listApps).paged().ofNamespace(isError),
		get("/v1/app/{id}/status", "Read the whole of an app: its status, source, release, processes and settings.", s.appStatus),
		put("/v1/app/{id}/restart", "Start the operation that restarts the instances of an app's processes, or only plan that.", s.restartApp),
		put("/v1/app/{id}/delete", "Start the operation that moves an app to the trash, or only say what would go and stay.", s.deleteApp),
		put("/v1/app/{id}/restore", "Start the operation that restores an app's data with the release that fits it, or only plan that.", s.restoreApp),
		get("/v1/app/{id}/files", "List what an app's instances have written outside of their volumes, also in the trash.", s.listWritten).unpaged(),
		get("/v1/app/{id}/files/{files}", "Download the files that an instance has left in the trash, or those in `path`, as a tar archive.",
			s.exportWritten).download(),
		get("/v1/app/{id}/cron", "List an app's cron jobs with their last and next runs.", s.listCrons),
		get("/v1/databases", "List databases, or create one.", s.listDatabases).ofNamespace(isError).with(http.MethodPut, s.createDatabase),
		put("/v1/database/{id}/apps", "Give an app access to a database, or take it away.", s.attachDatabase),
		put("/v1/database/{id}/delete", "Start the operation that moves a database to the trash.", s.deleteDatabase),
		get("/v1/database/{id}/extensions", "List the extensions of a PostgreSQL database, or add one.", s.listExtensions).with(http.MethodPut, s.addExtension),
	}
}

func (s *Server) readApp(q *request) (any, error) {
	out, err := callRead(q, &msg.AppGet, &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
	return out.App, err
}

func (s *Server) createApp(q *request) (any, error) {
	out, err := callWrite(q, &msg.AppCreate, &msg.NameRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id")})
	return out.Result, err
}

func (s *Server) readAppValues(q *request) (any, error) {
	build, err := q.flag("build")
	if err != nil {
		return nil, err
	}
	names := strings.FieldsFunc(q.param("names"), func(r rune) bool { return r == ',' })
	r := &msg.AppValuesRequest{QueryOptions: q.query, Name: q.r.PathValue("id"), Names: names, Build: build}
	out, err := call(q, &msg.AppValues, r)
	return orEmpty(out.Variables), err
}

func (s *Server) changeApp(q *request) (any, error) {
	var body apps.Change
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.AppChange, &msg.AppChangeRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id"), Change: body})
	return out.Result, err
}

func (s *Server) takeSourced(q *request) (any, error) {
	var body apps.SourcedValues
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	out, err := call(q, &msg.AppSourced, &msg.AppSourcedRequest{WriteOptions: q.writeOptions(), Values: body.Values})
	return out.Result, err
}

func (s *Server) listDatabases(q *request) (any, error) {
	out, err := callRead(q, &msg.DatabaseList, q.status())
	return orEmpty(out.Databases), err
}

func (s *Server) createDatabase(q *request) (any, error) {
	var body apps.NewDatabase
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.DatabaseCreate, q.databaseRequest(body))
	return out.Result, err
}

func (s *Server) attachDatabase(q *request) (any, error) {
	var body apps.Attachment
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.DatabaseAttach, q.databaseRequest(apps.NewDatabase{Name: q.r.PathValue("id"), Attachment: body}))
	return out.Result, err
}

func (s *Server) deleteDatabase(q *request) (any, error) {
	var body apps.Deletion
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	r := &msg.DatabaseDeleteRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id"), DetachApps: body.DetachApps, Force: body.Force}
	out, err := call(q, &msg.DatabaseDelete, r)
	return out.Operation, err
}

func (s *Server) listExtensions(q *request) (any, error) {
	out, err := call(q, &msg.DatabaseExtensions, &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
	return orEmpty(out.Extensions), err
}

func (s *Server) addExtension(q *request) (any, error) {
	var body apps.Extension
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	r := &msg.ExtensionRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id"), Extension: body.Name}
	out, err := call(q, &msg.DatabaseExtend, r)
	return orEmpty(out.Extensions), err
}

func (q *request) databaseRequest(d apps.NewDatabase) *msg.DatabaseRequest {
	r := &msg.DatabaseRequest{WriteOptions: q.writeOptions(), Names: []string{d.Name, d.For}, Database: d}
	if d.Detach {
		r.Op = "detach"
	}
	return r
}
