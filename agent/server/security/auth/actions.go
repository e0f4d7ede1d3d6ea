package auth

import (
	"reflect"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/camel"
	"github.com/steppe-project/steppe/model"
)

// commands has the calls that users know by other words than those of their names.
var commands = map[string]string{
	"Job.Register": "job run", "Job.Deregister": "job stop", "Job.Evaluate": "job eval", "Objects.Write": "apply",
	"Declare.Apply": "apply", "Declare.Export": "export",
	"App.Create": "app create", "App.Values": "app variables",
	"App.Change": "app change", "App.Rollback": "rollback", "Database.Create": "db create", "Database.Attach": "db attach",
	"Database.Extend": "db extension add", "Database.Delete": "db delete",
	"Database.Password": "db password",
	"ACL.Put":           "acl write", "ACL.OneTime": "ui login", "ACL.Exchange": "ui login", "ACL.Login": "login", "ACL.CompleteAuth": "login",
	"Alert.PutReceiver": "alert notify", "Alert.DeleteReceiver": "alert receiver remove", "Alert.PutSilence": "alert silence",
	"Alert.DeleteSilence": "alert silence remove", "Backup.Setup": "backup init", "Backup.RestoreJob": "backup restore",
	"Client.Exec": "exec", "Client.Forward": "port forward", "Client.Meta": "node meta", "Client.GC": "node gc",
	"Join.Admit": "join", "Join.CreateToken": "join-token create", "Join.WithdrawToken": "join-token revoke", "Join.Revoke": "certificate revoke",
	"Mesh.Set": "network set", "Rotation.Begin": "rotate", "Trash.Undo": "undo", "Variables.Read": "var get", "Variables.Delete": "var purge",
	"Namespace.Upsert": "namespace apply", "NodePool.Upsert": "node pool apply", "Quota.Upsert": "quota apply",
	"Database.RestoreAt": "db restore -at", "Database.Verify": "db verify", "Database.Switch": "db switch",
	"Database.Restore": "db restore", "Database.Upload": "db restore upload",
	"Database.Upgrade": "db upgrade", "Database.Import": "db import", "Database.Reopen": "db reopen",
	"Registry.Push": "image push", "Registry.Delete": "image delete", "App.Promote": "promote",
	"Fork.Create": "fork", "Fork.Rehearse": "deploy -rehearse", "Login.Visit": "route login", "Login.End": "logout",
	"Operator.IngressSet": "ingress set", "NetworkPolicy.Put": "network policy apply",
}

// nouns has the beginnings of calls' names that commands spell differently.
var nouns = strings.NewReplacer("HostVolume.", "Volume", "CSIVolume.", "Volume", "Variables.", "Var", "Client.", "", ".", " ")

// commandOf returns what users call a call, as far as its name tells.
func commandOf(call string) string {
	if command := commands[call]; command != "" {
		return command
	}
	if strings.Contains(call, " /") { // a route of the agent itself, such as "PUT /v1/agent/join"
		return call
	}
	return camel.Words(nouns.Replace(call))
}

// commandFor returns what users call a request.
func commandFor(call string, req any) string {
	switch r := req.(type) {
	case *msg.JobDeregisterRequest:
		if r.Purge {
			return "job purge"
		}
	case *msg.NodeDrainRequest:
		if r.Spec == nil {
			return "node drain cancel"
		}
	case *msg.DeploymentStatusRequest:
		if verb := map[string]string{model.DeploymentFailed: "fail", model.DeploymentPaused: "pause", model.DeploymentRunning: "resume"}[r.Status]; verb != "" {
			return "deployment " + verb
		}
	case *msg.DatabaseRequest:
		if r.Op == "detach" {
			return "db detach"
		}
	case *msg.ObjectsWriteRequest:
		if r.Noun != "" {
			return "kubernetes " + clip(r.Op)
		}
		if len(r.Purge) > 0 && len(r.Jobs)+len(r.Put)+len(r.Later) == 0 {
			return "delete"
		}
	}
	return commandOf(call)
}

// jobsOf names the jobs that a request writes or purges.
func jobsOf(r *msg.ObjectsWriteRequest) string {
	var ids []string
	for i := range r.Jobs {
		if job := r.Jobs[i].Job; job != nil {
			ids = append(ids, job.ID)
		}
	}
	for i := range r.Purge {
		ids = append(ids, r.Purge[i].JobID)
	}
	return strings.Join(ids, " ")
}

// nameBehind returns the name of the job or node that a request's field has an ID of, or "".
func nameBehind(snap *state.Snapshot, field, id string) string {
	switch field {
	case "AllocID":
		if a := snap.Alloc(id); a != nil {
			return a.JobID
		}
	case "DeploymentID":
		if d := snap.Deployment(id); d != nil {
			return d.JobID
		}
	case "NodeID":
		if n := snap.Node(id); n != nil {
			return n.Name
		}
	}
	return ""
}

// isDryRun reports whether a request, or a struct in it, has the field DryRun set.
func isDryRun(v reflect.Value, depth int) bool {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct || depth == 0 {
		return false
	}
	if f := v.FieldByName("DryRun"); f.Kind() == reflect.Bool {
		return f.Bool()
	}
	for i := range v.NumField() {
		if v.Field(i).Kind() == reflect.Struct && !v.Type().Field(i).Anonymous && isDryRun(v.Field(i), depth-1) {
			return true
		}
	}
	return false
}
