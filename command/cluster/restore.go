//go:build linux

package cluster

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/steppe-project/steppe/api"
	backups "github.com/steppe-project/steppe/command/backup"
	"github.com/steppe-project/steppe/command/backup/source"
	"github.com/steppe-project/steppe/command/base"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/model/backup"
)

// restoreFlags are the options that only go with -restore.
var restoreFlags = []string{"at", "follow", "key-file", "endpoint", "s3-endpoint", "s3-region", "s3-ca-cert", "ca-cert"}

// recovery is the backup from which init, or join -federate, makes a cluster.
type recovery struct {
	source.Options
	address string
	at      source.Moment
	follow  bool

	opened *source.Opened
	run    *engine.Run
	// snapshot is an unlinked file, so that no copy is left on disk.
	snapshot *os.File
	region   string
	keys     map[string][]byte
}

func (r *recovery) Flags(fs *flag.FlagSet) {
	fs.StringVar(&r.address, "restore", "", "Restore the cluster whose backups are at this `address`: s3://BUCKET/PREFIX, or a directory of this machine.")
	r.at.Flag(fs)
	r.Options.Flags(fs)
}

// fetch reads the state and the keys of a backup.
func (r *recovery) fetch(ctx context.Context, o *base.IO) (err error) {
	if r.opened, err = r.Open(ctx, o, r.address); err != nil {
		return err
	}
	saved, err := r.opened.State(ctx, o, r.at)
	if err != nil {
		return err
	}
	r.run, r.region = saved.Run, saved.Region
	r.keys, r.snapshot = saved.Keys, saved.Snapshot
	return nil
}

func (r *recovery) time() string { return base.Time(time.Unix(0, r.run.Started)) }

// prepare reads the backup of -restore, if that is given, and has m load it once its cluster is founded. The caller calls close.
func (r *recovery) prepare(ctx context.Context, o *base.IO, m *machine) error {
	given := func(name string) bool { return base.Given(m.flags, name) }
	switch i := slices.IndexFunc(restoreFlags, given); {
	case !given("restore") && i >= 0:
		return refuse("-%s only goes with -restore ADDRESS", restoreFlags[i])
	case !given("restore"):
		return nil
	case m.noStart:
		return refuse("-restore needs a running agent: leave out -no-start")
	case r.follow && given("at"):
		return refuse("with -follow the cluster always has the newest backup: leave out -at")
	case m.email != "":
		return refuse("the backup has the settings for certificates: leave out -email")
	}
	if err := r.fetch(ctx, o); err != nil {
		return refuse("%w. Nothing was changed", err)
	}
	if given("region") && m.region != r.region {
		r.close()
		return refuse("the backup is of the cluster's region %q, not %q. For the bucket's region, give -s3-region", r.region, m.region)
	}
	m.region, m.founded = r.region, r.load
	return nil
}

func (r *recovery) close() {
	if r.snapshot != nil {
		r.snapshot.Close()
	}
}

// restoreCluster creates a cluster from a backup's state. The cluster gets a new CA and gossip key, so that it cannot talk to the original.
func (c *initCmd) restoreCluster(ctx context.Context, o *base.IO) error {
	r := &c.recovery
	if r.follow {
		o.Say("Starting a standby cluster.")
	} else {
		o.Say("Restoring the backup of %s (%s).", r.time(), base.Ago(r.run.Started))
		r.sayOlder(o)
	}
	if err := c.found(ctx, o, r.keys); err != nil {
		return err
	}
	r.sayNext(o)
	return nil
}

// sayOlder names the volumes whose data is not of the backup's time.
func (r *recovery) sayOlder(o *base.IO) {
	for _, v := range r.run.Volumes {
		name := base.Clean(v.Name + " of namespace " + v.Namespace)
		if v.BackupID == "" {
			o.Say("  Volume %s is not in it.", name)
		} else if r.run.IsOlder(v) {
			o.Say("  Volume %s is older: its data is of %s (%s).", name, base.Time(time.Unix(0, v.At)), base.Ago(v.At))
		}
	}
}

func (r *recovery) sayNext(o *base.IO) {
	if warning := backups.AccessOf(r.opened.S3).Warning(); warning != "" {
		o.Say("Warning: %s", warning)
	}
	if r.follow {
		o.Say("\nThe cluster is a standby: it restores each new backup, runs nothing and writes no backups. Next:")
		o.Say("  - Join its other machines now. One that has the name of a node of the original gets that node's volumes.")
		o.Say("  - See the age of its data: steppe backup status")
		o.Say("  - When the original is lost: steppe backup resume")
		return
	}
	o.Say("\nThe cluster is on hold: it runs nothing and writes no backups. Its old tokens work too. Next:")
	o.Say("  - Join the other machines. One that has the name of an old node gets that node's volumes at once.")
	o.Say("  - Delete the tokens of those who have left since the backup: steppe acl token list")
	o.Say("  - See which volumes are back: steppe backup status")
	o.Say("  - Start the jobs, unless this is a drill: steppe backup resume")
}

// load restores the backed-up state into a new cluster, and has the cluster fetch the volumes' data.
func (r *recovery) load(ctx context.Context, c *api.Client) error {
	setup := &backup.Setup{Address: r.opened.Address, Access: backups.AccessOf(r.opened.S3), Key: r.opened.Key.String(), RunID: r.run.ID}
	setup.WithoutLogs = r.at != source.Moment{}
	if r.follow { // the leader takes the first backup as it does all later ones
		setup.RunID, setup.Follow = "", true
		_, err := c.Backups().Setup(ctx, setup)
		return err
	}
	if err := c.Cluster().RestoreSnapshot(ctx, r.snapshot); err != nil {
		return fmt.Errorf("the state was not restored: %w", err)
	}
	if _, err := c.Backups().Setup(ctx, setup); err != nil {
		return fmt.Errorf("the agent cannot fetch the volumes: %w", err)
	}
	return nil
}
