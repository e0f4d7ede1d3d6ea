package objects

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/trash"
)

// PartsOf returns what the trash still has of a deleted app, with the data before the jobs that use it. lost describes the rest.
func PartsOf(snap *state.Snapshot, app *trash.Item) (parts []*trash.Item, lost []string) {
	var jobs []*trash.Item
	for _, id := range app.Volumes {
		if v := snap.TrashedVolume(id); v != nil && snap.Trashed(v.Of) != nil {
			parts = append(parts, snap.Trashed(v.Of))
		} else if snap.Volume(id) == nil {
			lost = append(lost, "one of its volumes was erased from the trash: see steppe app restore -help")
		}
	}
	for _, ref := range slices.SortedFunc(slices.Values(app.Parts), trash.Ref.Compare) {
		switch item := snap.Trashed(ref); {
		case item == nil && snap.ItemNamed(ref) == nil:
			lost = append(lost, fmt.Sprintf("its %s was erased from the trash: see -from in steppe undo -help", ref.Label()))
		case item == nil:
		case item.Kind == trash.Job:
			jobs = append(jobs, item)
			if login := loginOf(snap, item); login != nil {
				parts = append(parts, login)
			}
		default:
			parts = append(parts, item)
		}
	}
	return append(parts, jobs...), slices.Compact(lost)
}

// checkDeletedApp refuses to bring back or erase an app that is still being deleted, or for whose parts the caller lacks a permission.
func checkDeletedApp(snap *state.Snapshot, who *acl.Principal, app *trash.Item, parts []*trash.Item, c acl.Capability) error {
	for _, part := range parts {
		isSecret := part.Kind == trash.Variable && strings.Contains(part.Name, "/~") // it follows its job, as at the deletion
		if err := msg.CheckTrash(who, &part.Entry, c); err != nil && !isSecret {
			return err
		}
	}
	if err := checkWholeApp(who, app.Source); err != nil {
		return err
	}
	return fsm.CheckOperation(snap, &operation.Operation{Namespace: app.Namespace, Holds: []string{apps.Hold(app.Name)}}, nil)
}

// undeleteApp brings an app back in one log entry. Each part is rehearsed on a state that has those before it.
func (h *Handlers) undeleteApp(ctx context.Context, requestID string, app *trash.Item) (*msg.TrashResponse, error) {
	snap := h.cfg.Store.Snapshot()
	parts, notes := PartsOf(snap, app)
	if err := checkDeletedApp(snap, rpc.PrincipalOf(ctx), app, parts, acl.Write); err != nil {
		return nil, err
	}
	var commands []*fsm.Undelete
	for _, item := range append([]*trash.Item{app}, parts...) {
		command, err := h.undeleteCommand(ctx, item)
		if err != nil {
			return nil, err
		}
		commands = append(commands, command)
	}
	snap, end, err := h.begin(ctx, app.Namespace)
	if err != nil {
		return nil, err
	}
	defer end()
	if err := fsm.CheckUndelete(snap, app); err != nil {
		return nil, err
	}
	restored := trash.Restored{Notes: notes, Incomplete: len(notes) > 0}
	stage, _ := h.stage(snap)
	staged := New(h.cfg)
	staged.cfg.Store = stage.machine.Store() // only its own store can fork a snapshot
	for _, command := range commands[1:] {
		part, err := staged.prepareUndo(ctx, staged.cfg.Store.Snapshot(), command)
		if err == nil {
			_, err = stage.apply(ctx, command)
		}
		if err != nil {
			return nil, model.Errorf(model.CodeOf(err), "nothing is back, because of the app's %s: %w", command.Item.Label(), err)
		}
		if command.Register != nil && apps.RunsOnce(command.Register.Job) {
			continue // a migration that has ended needs no advice on how to start it
		}
		for _, note := range part.Notes {
			restored.Notes = append(restored.Notes, command.Item.Name+": "+note)
		}
		restored.Incomplete = restored.Incomplete || part.Incomplete
	}
	commands[0].Effects = &fsm.WriteObjects{Steps: stage.steps}
	return h.commitUndo(ctx, requestID, commands[0], restored)
}

// withParts adds the parts of the apps among some items that are to be erased.
func withParts(snap *state.Snapshot, who *acl.Principal, items []*trash.Item) ([]*trash.Item, error) {
	for _, app := range seq.Select(items, func(item *trash.Item) bool { return item.Kind == trash.App }) {
		parts, _ := PartsOf(snap, app)
		if err := checkDeletedApp(snap, who, app, parts, acl.Destroy); err != nil {
			return nil, err
		}
		items = append(items, parts...)
	}
	return items, nil
}

// restOfApp returns a note for an item that was deleted with a whole app.
func restOfApp(snap *state.Snapshot, item *trash.Item) []string {
	app := seq.Find(snap.Trash(item.Namespace), func(app *trash.Item) bool { return slices.Contains(app.Parts, item.Ref) })
	if app == nil {
		return nil
	}
	return []string{"the rest of its app is still in the trash: steppe undo " + hint.InNamespace(app.Namespace, "app "+app.Name)}
}
