package migrate

import (
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/model/transfer"
)

// Return is the way from feature.Newest back to feature.Previous. Each release writes this file anew.
type Return struct {
	// Commands are one log entry. They remove all that the previous release cannot read, and lower the level.
	Commands []fsm.Command
	// Drops says what is lost, and Opens which protection ends.
	Drops, Opens []string
}

// Back returns the way back from a state at the newest level, or what must end first.
func Back(snap *state.Snapshot) (*Return, error) {
	for op := range snap.ActiveOperations() {
		if op.Kind == transfer.KindUpgrade { // the previous release would not give the apps their new login
			return nil, model.Errorf(model.CodeConflict, "%s is under way in namespace %q: wait for its end", op.Name(), op.Namespace)
		}
	}
	local := &fsm.RecordLocalCopies{}
	for v := range seq.Filter(snap.BackupVolumes(), (*backup.Volume).NamesLocal) {
		if v.Restore.Pending() && v.Restore.Point.Local {
			return nil, model.Errorf(model.CodeConflict, "volume %q of namespace %q is being restored from a local copy: wait for its end", v.Name, v.Namespace)
		}
		local.Remove = append(local.Remove, v.ID)
	}
	bodies := []fsm.Body{
		local, &fsm.DropOpenness{}, &fsm.DropAnonymousVolumes{}, &fsm.DropDeclared{}, &fsm.DropMeasured{}, &fsm.DropLinks{},
		&fsm.LowerLevel{Level: feature.Previous},
	}
	if c := snap.BackupConfig(); c != nil && !c.Follows() { // so that the newest backup is one that the previous release can restore
		next := *c
		next.Saving.Requested++
		bodies = append(bodies, &fsm.PutBackupConfig{Config: next})
	}
	cmds, err := encode(bodies)
	return &Return{
		Commands: cmds,
		Drops: []string{
			feature.PreviousRelease + " cannot restore the cluster from the snapshots and backups since the upgrade; if backups are on, a new one begins",
			"the local copies of volumes cannot be restored any more; to free their space, delete */local-copies in each node's host_volumes_dir",
			"namespaces lose the settings reaches_all, cloud_metadata and public_names, and a later upgrade opens all that lack closed = true",
			"the cluster forgets which set has applied an object, so -prune removes it only after it has been applied again",
			"the watches of steppe apply -watch end, with their deploy keys; what they have applied stays",
			"jobs lose their uses and offer blocks, and with them the connections that only these have opened; databases stay attached",
			"an instance without a size counts as 64 MB again",
			"an update empties an image's VOLUME that has no named volume",
			"an app no longer finds a SQLite file that is kept below " + footprint.KeptFiles + ": first point it to that path",
			"the start period of a Compose file's health check extends no deadline, until " + feature.PreviousRelease + " has applied the file",
			"a job with templates that was written since the upgrade restarts once at its next run or apply",
		},
		Opens: []string{
			"all namespaces without closed = true, and the clouds' metadata addresses",
			"Compose projects; one with several or internal networks gets its policies again when " + feature.PreviousRelease + " applies it",
			"a release command runs on data that has no backups, without a copy",
			"dynamic ports, at all addresses of their nodes",
			"an agent starts without access control on an address that other machines can reach",
			"a node takes some errors of a server to mean that access control is off, or that exec -u is allowed",
			"a job of 0.1 that is reverted to an old version, or taken out of the trash, has its old privileges again",
			"a .localhost name is served to everybody, and a generated name loses the guards of its app's domains",
			"the guarded paths of a stopped job go to the public routes of their hosts",
			"a dynamic port leads past the login of its route",
			"a service fails over to public addresses, without encryption",
			"a template prints an empty value for a missing item of a variable",
			"teammates see the names of other teams' public images, and the last lasting management token can be deleted",
			"steppe node lost puts a backup under a member of a self-replicating group, and a drain's deadline may take its majority",
			"forks get the secrets that 0.4.0 has marked as harmless",
		},
	}, err
}
