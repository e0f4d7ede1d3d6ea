package operator

import (
	"context"
	"flag"
	"io"
	"os"
	"path/filepath"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/backup"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// SnapshotSave is "operator snapshot save".
var SnapshotSave = &base.Command{
	Name: "operator snapshot save", Synopsis: "Save the cluster's state to a file", Args: "FILE", MinArgs: 1, MaxArgs: 1,
	Long: "The snapshot is verified after it is written, and only then replaces an existing file. It contains the cluster's whole state, so store it " +
		"securely. Variables, token secrets and signing keys in it are encrypted with a key that it does not contain; back that up with steppe var key export.",
	Example: "steppe operator snapshot save backup.snap",
	New:     base.Plain(saveSnapshot),
}

func saveSnapshot(ctx context.Context, o *base.IO, args []string) error {
	r, err := o.Client.Cluster().SaveSnapshot(ctx, false)
	if err != nil {
		return err
	}
	defer r.Close()
	n, err := writeWhole(args[0], r)
	if err != nil {
		return err
	}
	o.Say("Wrote %s (%s)", args[0], base.Bytes(n))
	// Print this even if no variables are visible, because the token used for backups may lack permission to list them.
	o.Say("The key of the variables is not in the file. A restore on other servers needs it: steppe var key export FILE")
	return nil
}

// writeWhole writes an archive to a temporary file, and renames it to path once it has been verified.
func writeWhole(path string, r io.Reader) (int64, error) {
	tmp, err := os.CreateTemp(filepath.Dir(path), ".steppe-snapshot-*")
	if err != nil {
		return 0, err
	}
	defer os.Remove(tmp.Name()) // a no-op after the rename
	defer tmp.Close()           // a no-op on success
	n, err := io.Copy(tmp, r)
	if err == nil {
		_, err = tmp.Seek(0, io.SeekStart)
	}
	if err == nil {
		_, err = inspectArchive(tmp)
	}
	if err == nil {
		err = tmp.Sync()
	}
	if err == nil {
		err = tmp.Close()
	}
	if err != nil {
		return n, model.Errorf(model.CodeUnavailable, "the snapshot is incomplete or damaged, so it was not saved: %w", err)
	}
	return n, os.Rename(tmp.Name(), path)
}

// SnapshotRestore is "operator snapshot restore".
var SnapshotRestore = &base.Command{
	Name: "operator snapshot restore", Synopsis: "Replace the cluster's state by a saved one", Args: "FILE", MinArgs: 1, MaxArgs: 1,
	Long: `First lists what the restore undoes, and asks if there is a terminal. To get a single job or variable back, use steppe undo instead.
Jobs, variables and settings return to the snapshot, and tasks that it does not have are stopped. Volumes and loaded images stay as they are now.
So do tokens and policies, unless the snapshot is another cluster's. Then yours is the only present token that stays valid,
and scheduling is paused until you run steppe operator snapshot resume.`,
	Example: "steppe operator snapshot restore backup.snap",
	New:     func() base.Runner { return &snapshotRestore{} },
}

type snapshotRestore struct {
	keyOptions
	yes, dryRun, merge, open bool
}

func (s *snapshotRestore) Flags(fs *flag.FlagSet) {
	s.keyOptions.Flags(fs)
	fs.BoolVar(&s.yes, "yes", false, "Do not ask.")
	fs.BoolVar(&s.dryRun, "dry-run", false, "Only list what the restore would undo.")
	fs.BoolVar(&s.merge, "merge-namespaces", false,
		"Take a namespace that was deleted and made again since as the same one. Its tokens then read the data of both.")
	fs.BoolVar(&s.open, "open-routes", false, "Restore even if an address then loses its login, password or allow list.")
}

func (s *snapshotRestore) Run(ctx context.Context, o *base.IO, args []string) error {
	preview := api.Cluster.PlanSnapshot
	if s.merge {
		preview = api.Cluster.PlanMerge
	}
	return s.upload(ctx, o, args[0], func(ctx context.Context, archive io.Reader, key string) error {
		plan, err := preview(o.Client.Cluster(), ctx, archive, key)
		if err != nil {
			return err
		}
		sayPlan(o, plan)
		if len(plan.Reused) > 0 && !s.merge {
			return refuseToMerge(plan.Reused)
		}
		if s.dryRun {
			return nil
		}
		if !s.yes && base.Terminal(o.In) != nil {
			if err := o.Confirm(ctx); err != nil {
				return err
			}
		}
		options := api.RestoreOptions{Key: key, MergeNamespaces: s.merge, OpenRoutes: s.open}
		if err := withArchive(args[0], func(r io.Reader) error { return o.Client.Cluster().RestoreSnapshotWith(ctx, r, options) }); err != nil {
			return err
		}
		o.Say("Restored the state of %s", args[0])
		sayNextSteps(ctx, o, plan.Foreign)
		return nil
	})
}

// SnapshotResume is "operator snapshot resume".
var SnapshotResume = &base.Command{
	Name: "operator snapshot resume", Synopsis: "Start scheduling after another cluster's snapshot was restored",
	Long: "Assigns each volume to the node that its data was copied to, and resumes scheduling. " +
		"Nodes in the snapshot that have not connected are marked down, their work is placed elsewhere, and periodic jobs start launching. " +
		"Before you run this, stop any jobs that must not run in this cluster. After steppe init -restore, the command does what steppe backup resume does.",
	Example: "steppe operator snapshot resume",
	New:     func() base.Runner { return &resume{} },
}

type resume struct{ yes bool }

func (r *resume) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&r.yes, "yes", false, "Do not ask, even if DNS records or a floating address would move to this cluster.")
}

func (r *resume) Run(ctx context.Context, o *base.IO, _ []string) error {
	if s, err := o.Client.Backups().Status(ctx); err == nil && s.OnHold && s.Config.Recovering() {
		return (&backup.Resume{Yes: r.yes}).Run(ctx, o, nil)
	}
	if config, _, err := o.Client.Cluster().SchedulerConfig(ctx); err == nil && config != nil && config.RestoreHold {
		takes, err := o.SayTakeover(ctx)
		if takes && !r.yes {
			err = o.Confirm(ctx)
		}
		if err != nil {
			return err
		}
		if err := settle(ctx, o); err != nil {
			o.Say("Warning: the search for the volumes' data did not finish (%v): run steppe volume adopt", err)
		}
	}
	released, err := o.Client.Cluster().ReleaseSnapshot(ctx)
	if released {
		o.Say("Resumed: scheduling goes on")
	} else if err == nil {
		o.Say("Scheduling was not on hold; nothing was changed")
	}
	return err
}

// keyOptions are the options that supply the key to decrypt a snapshot's variables.
type keyOptions struct {
	file    string
	without bool
}

func (k *keyOptions) Flags(fs *flag.FlagSet) {
	fs.StringVar(&k.file, "key", "",
		"The `file` that var key export wrote on the snapshot's cluster; - is standard input. Variables and OIDC client secrets of another cluster need it.")
	fs.BoolVar(&k.without, "without-key", false,
		"Restore without the key of the variables. Tokens work; variables and OIDC logins fail until you run var key import.")
}

func (k *keyOptions) upload(ctx context.Context, o *base.IO, path string, send func(context.Context, io.Reader, string) error) (err error) {
	key := ""
	switch {
	case k.without && k.file != "":
		err = model.Errorf(model.CodeInvalid, "-key and -without-key exclude each other")
	case k.without:
		key = api.NoVariableKey
	case k.file != "":
		key, err = o.ReadKey(k.file)
	}
	if err != nil {
		return err
	}
	return withArchive(path, func(r io.Reader) error { return send(ctx, r, key) })
}

// withArchive verifies a snapshot file's checksums, and then calls use with its content.
func withArchive(path string, use func(r io.Reader) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := inspectArchive(f); err != nil {
		return model.Errorf(model.CodeInvalid, "%s is not a whole snapshot: %w", path, err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	return use(f)
}

// SnapshotVerify is "operator snapshot verify".
var SnapshotVerify = &base.Command{
	Name: "operator snapshot verify", Synopsis: "Tell whether a saved state could be restored", Args: "FILE", MinArgs: 1, MaxArgs: 1,
	Long: "A server checks the snapshot and loads it as it would for a restore, but replaces nothing. " +
		"To check just the file, without an agent, use steppe operator snapshot inspect.",
	Example: "steppe operator snapshot verify backup.snap",
	New:     func() base.Runner { return &snapshotVerify{} },
}

type snapshotVerify struct{ keyOptions }

func (s *snapshotVerify) Run(ctx context.Context, o *base.IO, args []string) error {
	if err := s.upload(ctx, o, args[0], o.Client.Cluster().VerifySnapshotWithKey); err != nil {
		return err
	}
	o.Say("%s can be restored here", args[0])
	return nil
}
