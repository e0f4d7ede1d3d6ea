package dumps

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/dumps/dumpfile"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/transfer"
)

const (
	// keptRestores is the number of restores whose earlier data stays.
	keptRestores = 3
	// maxLoads ends a restore that itself makes the server stop.
	maxLoads = 3
	// usualStart is how long a server may be away after a swap before the reason is shown.
	usualStart = 30 * time.Second
)

// progress is what the steps pass on to each other.
type progress struct {
	// Announced is the size of the file, if its sender knows it. Stored is that of the upload in the volume.
	Announced, Stored int64
	// Loads counts the attempts at loading.
	Loads int
	// Archive, Plan and Schemas, which begin the search path, describe a dump of PostgreSQL, and Databases one of MariaDB.
	Archive   bool           `json:",omitempty"`
	Plan      *dumpfile.Plan `json:",omitempty"`
	Schemas   []string       `json:",omitempty"`
	Databases []string       `json:",omitempty"`
	// AsOwner and All are the user's consents: see msg.DatabaseRestoreRequest.
	AsOwner, All bool `json:",omitempty"`
	// Earlier names the data that is brought back.
	Earlier string `json:",omitempty"`
	// Accounts is the digest of MariaDB's accounts before the swap, if its server has answered.
	Accounts string `json:",omitempty"`
	// Since is when the server had last crashed at the swap, by its node's clock. GoesBack is set if it does not start with its new data.
	Since    *int64 `json:",omitempty"`
	GoesBack bool   `json:",omitempty"`
	// Upgrade names the new database of an upgrade, which gets the dump. ClosedAt is set while the old one may be closed.
	Upgrade  *transfer.Upgrade `json:",omitempty"`
	ClosedAt int64             `json:",omitempty"`
	// Census is the digest of the original's census before an upgrade or an import has dumped it.
	Census string `json:",omitempty"`
	// Exclude is what an import leaves out.
	Exclude exclusion `json:",omitzero"`
}

// restore is one call of a step.
type restore struct {
	*container
	progress
	op       *operations.Run
	handlers *Handlers
	engine   *engine
}

// engine has what differs between the servers. Each function must be safe to repeat.
type engine struct {
	// prepare refuses a database that a dump cannot replace.
	prepare func(context.Context, *restore) error
	// store passes a dump to restore.writeDump as load needs it.
	store func(context.Context, *restore, *dumpfile.File) error
	load  func(context.Context, *restore) error
	// check describes what was loaded.
	check func(context.Context, *restore) (string, error)
	// clean, if set, removes what a load has made in the running server, unless that is in place.
	clean func(context.Context, *restore) error
	// checkUndo, if set, refuses to bring back earlier data.
	checkUndo func(context.Context, *restore) error
	// review, if set, warns of what shows only once the data is in place.
	review func(context.Context, *restore) error
	// emptyBytes is the room that a load needs even for an empty dump.
	emptyBytes int64
	// ready is a script that succeeds once the server has started.
	ready string
	keeper
}

// keeper swaps the data of a database, and keeps the earlier data.
type keeper interface {
	// swap puts what was loaded in place, or the data that restore.Earlier names.
	swap(context.Context, *restore) error
	// earlier names the data that is set aside, the oldest first.
	earlier(context.Context, *restore) ([]string, error)
	remove(ctx context.Context, r *restore, name string) error
	// where describes the place of earlier data.
	where(r *restore, name string) string
	// kept says for how long that stays.
	kept() string
}

var engines = map[string]*engine{"postgres": &postgres, "mariadb": &mariadb, "valkey": &valkey}

func (h *Handlers) step(do func(*restore, context.Context) error) func(context.Context, *operations.Run) error {
	return operations.Decoded(func(ctx context.Context, op *operations.Run, p *progress) error {
		name := op.Subject
		if p.Upgrade != nil {
			name = p.Upgrade.Name
		}
		r, err := h.restoreOf(op, name)
		if err != nil {
			return err
		}
		if p.Upgrade != nil && !op.Final && op.Snapshot().Node(r.volume.NodeID) == nil {
			return fmt.Errorf("node %s was removed, and the copy with it: try again", r.volume.NodeName)
		}
		r.progress = *p
		return do(r, ctx)
	})
}

func (h *Handlers) restoreOf(op *operations.Run, name string) (*restore, error) {
	c, err := h.containerOf(op.Snapshot(), op.Namespace, name)
	if err != nil {
		return nil, err
	}
	return &restore{container: c, op: op, handlers: h, engine: engines[c.engineName()]}, nil
}

func (r *restore) save(ctx context.Context) error { return r.op.Save(ctx, r.progress) }

// tag tells what this operation makes from what others have made, and its way back from its swap.
func (r *restore) tag() string {
	switch {
	case r.GoesBack && r.op.Kind == kindRestore:
		return crashedTag + r.op.ID[:8]
	case r.GoesBack:
		return r.op.ID[len(r.op.ID)-8:]
	}
	return r.op.ID[:8]
}

// justBegan reports whether the step is so young that a server that is away may only be starting.
func (r *restore) justBegan() bool { return time.Since(time.Unix(0, r.op.StepTime)) < usualStart }

func (r *restore) awaitServer(ctx context.Context) error {
	err := r.run(ctx, command{script: r.engine.ready})
	if errors.As(err, new(*remoteexec.ExitError)) {
		return r.away(fmt.Errorf("it does not answer (%w): see steppe logs %s", err, r.here()))
	}
	return err
}

func (r *restore) prepare(ctx context.Context) error {
	if err := r.clean(ctx); err != nil { // an abandoned restore, or a backup that was made during one, may have left something
		return err
	}
	if err := r.engine.prepare(ctx, r); err != nil {
		return err
	}
	room, err := r.room(ctx)
	if err != nil {
		return err
	}
	if r.engine.emptyBytes >= room && r.engine.emptyBytes > 0 {
		return r.noRoom("a second server, which needs " + humanize.IBytes(uint64(r.engine.emptyBytes)) + " without any data,")
	}
	if r.Announced >= room {
		return r.noRoom("a dump of " + humanize.IBytes(uint64(r.Announced)))
	}
	return nil
}

func (r *restore) load(ctx context.Context) error {
	if err := r.awaitServer(ctx); err != nil {
		return err
	}
	r.Loads++
	if r.Loads > maxLoads {
		return fmt.Errorf("the load was interrupted %d times, and nothing was changed. If the database ran out of memory, raise it: steppe set -memory SIZE %s",
			maxLoads, r.here())
	}
	if err := r.save(ctx); err != nil {
		return err
	}
	size, err := r.lines(ctx, command{script: `[ ! -e "$work/dump" ] || exec stat -c %s "$work/dump"`})
	if err != nil {
		return err
	}
	if strings.Join(size, "") != strconv.FormatInt(r.Stored, 10) {
		return errors.New("the volume no longer has the whole upload, and nothing was changed: restore the dump again")
	}
	note := "Loading it beside the present data, which " + r.job.ID + " still serves."
	if r.Upgrade != nil {
		note = "Loading its dump into " + r.job.ID + "."
	}
	if err := r.op.SayAll(ctx, note); err != nil {
		return err
	}
	err = r.withinRoom(ctx, "the dump's data", func(ctx context.Context) error { return r.engine.load(ctx, r) })
	if errors.As(err, new(*remoteexec.ExitError)) {
		return fmt.Errorf("the dump did not load, and nothing was changed: %w", err)
	}
	return err
}

// withoutValues removes a dump's rows from the error of its load, since more people can read an operation than the database.
func withoutValues(err error) error {
	if exit, failed := errors.AsType[*remoteexec.ExitError](err); failed {
		return &remoteexec.ExitError{Code: exit.Code, Said: dumpfile.WithoutValues(exit.Said)}
	}
	return err
}

func (r *restore) check(ctx context.Context) error {
	if err := r.awaitServer(ctx); err != nil {
		return err
	}
	content, err := r.engine.check(ctx, r)
	if err != nil {
		return err
	}
	return r.op.Say(ctx, "The dump has loaded without an error (%s).", content)
}

func (r *restore) swap(ctx context.Context) error { return r.engine.swap(ctx, r) }

// backUp asks for a backup of the new data, which a restore without a time would otherwise take back.
func (r *restore) backUp(ctx context.Context) error {
	if c := r.op.Snapshot().BackupConfig(); c == nil || c.Settings.Disabled || !r.volume.BackedUp() {
		return nil
	}
	if err := r.handlers.cfg.BackUp(ctx, []string{r.volume.ID}); err != nil {
		return r.op.Say(ctx, "Warning: the new data has no backup yet: %v. Run steppe backup run.", err)
	}
	return nil
}

func (r *restore) finish(ctx context.Context) error {
	undo := "steppe db restore -undo " + r.here()
	err := r.clean(ctx)
	if retry.Transient(err) && !r.isPostgres() {
		if err := r.giveUpIfCrashing(ctx); err != nil {
			return err
		}
	}
	if retry.Transient(err) && r.justBegan() {
		return operations.Wait("waiting for %s to start", r.job.ID)
	} else if err != nil {
		return fmt.Errorf("%w. The new data is in place. For the earlier, end this with steppe operation cancel -force, and run %s", err, undo)
	}
	if r.engine.review != nil {
		if err := r.engine.review(ctx, r); err != nil {
			return fmt.Errorf("the new data is in place, but could not be checked: %w", err)
		}
	}
	if err := r.handlers.cfg.Settings.AwaitReachable(ctx, r.op, r.alloc); err != nil {
		return err
	}
	all, err := r.engine.earlier(ctx, r)
	if err != nil {
		return err
	}
	all = append(seq.Select(all, hasCrashed), slices.DeleteFunc(slices.Clone(all), hasCrashed)...) // those go first
	for ; len(all) > keptRestores; all = all[1:] {
		if err := r.op.Say(ctx, "Only the earlier data of %d restores is kept, so this is removed: %s.", keptRestores, r.engine.where(r, all[0])); err != nil {
			return err
		}
		if err := r.engine.remove(ctx, r, all[0]); err != nil {
			return err
		}
	}
	if err := r.backUp(ctx); err != nil {
		return err
	}
	done := r.job.ID + " is restored."
	if r.Earlier != "" {
		done = r.job.ID + " has its earlier data again."
	}
	if len(all) == 0 {
		return r.op.SayAll(ctx, done)
	}
	return r.op.SayAll(ctx, fmt.Sprintf("%s What it had until now is set aside %s: %s.", done, r.engine.kept(), r.engine.where(r, all[len(all)-1])),
		"To bring that back: "+undo, "To be rid of it: steppe db restore -discard "+r.here())
}

func (r *restore) findEarlier(ctx context.Context) error {
	all, err := r.engine.earlier(ctx, r)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, hasCrashed)
	if len(all) == 0 {
		return model.Errorf(model.CodeNotFound, "%s has no data that a restore has set aside%s. To go back to a backup: steppe job restore %s",
			r.job.ID, r.elsewhere(), r.here())
	}
	r.Earlier = all[len(all)-1]
	if r.engine.checkUndo != nil {
		if err := r.engine.checkUndo(ctx, r); err != nil {
			return err
		}
	}
	return r.save(ctx)
}

func (r *restore) discard(ctx context.Context) error {
	// A promotion or a backup may have kept what an unfinished restore had loaded. This also waits for the server: while that does
	// not start, the earlier data may be the only good one.
	if err := r.clean(ctx); err != nil {
		return err
	}
	all, err := r.engine.earlier(ctx, r)
	if err != nil {
		return err
	}
	for _, name := range all {
		if err := r.op.Say(ctx, "Removing %s.", r.engine.where(r, name)); err != nil {
			return err
		}
		if err := r.engine.remove(ctx, r, name); err != nil {
			return err
		}
	}
	return r.op.Say(ctx, "%s has no data from before a dump's restore now%s.", r.job.ID, r.elsewhere())
}

// elsewhere qualifies a statement about earlier data that lies beside a volume, and so does not move with it.
func (r *restore) elsewhere() string {
	if r.isPostgres() || r.volume.Epoch == 0 {
		return ""
	}
	return fmt.Sprintf(" on node %s. Data from before a move stays on the earlier node %s, at the path that steppe operation status shows for its restore",
		r.volume.NodeName, r.engine.kept())
}

// clean removes the files first, because a server whose disk is full may need the room.
func (r *restore) clean(ctx context.Context) error {
	if err := r.run(ctx, command{script: exclusive + `exec rm -rf "$work" "$data/` + msg.StagedName + `"`}); err != nil {
		return err
	}
	if err := r.awaitServer(ctx); err != nil || r.engine.clean == nil {
		return err
	}
	return r.engine.clean(ctx, r)
}
