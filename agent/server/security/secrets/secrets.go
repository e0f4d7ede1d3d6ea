// Package secrets encrypts ("seals") and decrypts ("opens") variables, signing keys and the secrets of access
// control. It also stores the encryption key, and shares it among the servers.
//
// Contract and invariants:
//
//   - Items are sealed before they are proposed, bound to their namespace and path.
//   - Other secrets are sealed in their own field, bound to their row. A lost key locks nobody
//     out: tokens are found by their digest, and the leader makes a new signing key.
//   - The key is random and lies in a file on each server. The state has only its id.
//   - No write is proposed before a majority of the voters have the key on disk.
//   - A server that lacks the key fetches it, and says so until it has it.
//
// Example:
//
//	handlers := secrets.New(cfg)
//	handlers.Register(srv)
//	go loop.RunTasks(ctx, store, log, handlers.FetchTask())
package secrets

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/sets"
)

// Host is the Raft host.
type Host interface {
	Propose(ctx context.Context, cmds ...fsm.Command) ([]fsm.Outcome, error)
	ReadIndex(ctx context.Context) (uint64, error)
	Servers() ([]consensus.Server, uint64)
}

// Config is what Handlers needs.
type Config struct {
	// ID is this server's ID. Dir is the directory of its keys; if empty, they are kept in memory only.
	ID, Dir string
	Store   *state.Store
	Host    Host
	// Reach calls another member of Raft.
	Reach func(consensus.Server) rpc.Caller
	// Follow, if set, updates the jobs of a ConfigMap or Secret whose variable was written. before is nil for a new one.
	Follow func(ctx context.Context, key kube.Key, before *model.SealedVariable) error
	Logger *slog.Logger
}

// Handlers answers the calls of this package.
type Handlers struct {
	cfg    Config
	writer proposal.Writer
	keys   *keyFiles
	// borrowed is set in a rehearsal, which must not make a key of its own.
	borrowed func() (*key, error)

	imported  chan struct{} // wakes LeaderTask
	resealing sync.Mutex    // keeps two passes from doing the same work
	signing   sync.Mutex    // held while the active signing key changes

	mu     sync.Mutex // held while a key is chosen and distributed to the servers
	safeID string     // ID of the key that a majority of the Raft configuration safeAt has stored
	safeAt []consensus.Server
	unused *key // a generated key that is not active yet; reused, so that failed attempts leave only one file
}

// New makes the handlers.
func New(cfg Config) *Handlers {
	return &Handlers{cfg: cfg, writer: proposal.Writer{Store: cfg.Store, Proposer: cfg.Host}, imported: make(chan struct{}, 1), keys: &keyFiles{dir: cfg.Dir}}
}

// Register adds the handlers to srv. Package query answers reads.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.VariablePut, h.put)
	rpc.Handle(srv, msg.VariableDelete, h.delete)
	rpc.Handle(srv, msg.VariableAcquire, h.acquire)
	rpc.Handle(srv, msg.VariableRenew, h.renew)
	rpc.Handle(srv, msg.VariableRelease, h.release)
	rpc.Handle(srv, msg.VariableKeyExport, h.exportKey)
	rpc.Handle(srv, msg.VariableKeyImport, h.importKey)
	rpc.Handle(srv, msg.VariableKeyGive, h.takeKey)
	rpc.Handle(srv, msg.VariableKeyAsk, h.sendKey)
	rpc.Handle(srv, msg.SigningKeyRotate, h.rotateSigningKey)
}

// FetchTask fetches the cluster's key whenever this server lacks it. Every server runs it.
func (h *Handlers) FetchTask() loop.Task {
	return loop.Task{
		Run: func(ctx context.Context) error {
			h.formerKeys(ctx, h.cfg.Store.Snapshot())
			if id := h.cfg.Store.Snapshot().VariableKeyID(); id != "" && h.fetch(ctx, id) == nil {
				return errNoKey(id)
			}
			return nil
		},
		Tables:     []state.Table{state.TableVariableKey},
		MaxBackoff: retryPause,
		Failure:    "cannot fetch the key of the variables",
		Level:      slog.LevelError,
	}
}

// Authorize refuses a caller that lacks a capability on a variable.
func Authorize(ctx context.Context, namespace, path string, c acl.Capability) error {
	who := rpc.PrincipalOf(ctx)
	switch {
	case who.MayVariable(namespace, path, c):
		return nil
	case strings.HasPrefix(path, model.RegistryLogins):
		return rpc.Denied(who, "a management token")
	}
	return rpc.Denied(who, fmt.Sprintf("variables:%s on %q in %q", c, path, namespace))
}

// Open returns a variable with its items. It fetches the key from another server if this one lacks it.
func (h *Handlers) Open(ctx context.Context, v *model.SealedVariable) (*model.Variable, error) {
	return h.fetch(ctx, v.KeyID).open(v)
}

// OpenLocal is Open without waiting for other servers.
func (h *Handlers) OpenLocal(v *model.SealedVariable) (*model.Variable, error) {
	return h.keys.get(v.KeyID).open(v)
}

func (h *Handlers) put(ctx context.Context, r *msg.VariableRequest) (*msg.VariableResponse, error) {
	v := &model.Variable{Namespace: r.RequestNamespace(), Path: r.Path, Items: r.Items}
	if err := Authorize(ctx, v.Namespace, v.Path, acl.Write); err != nil {
		return nil, err
	}
	if err := h.checkLockUnchanged(r); err != nil {
		return nil, err
	}
	cmd, err := h.putCommand(ctx, v, r.CAS)
	if err != nil {
		return nil, err
	}
	cmd.LockID = lockID(r)
	before := h.cfg.Store.Snapshot().Variable(v.Namespace, v.Path)
	out, err := h.write(ctx, r, cmd)
	if key, ok := kube.KeyOfVariable(v.Namespace, v.Path); ok && err == nil && !out.Conflict && h.cfg.Follow != nil {
		if err := h.cfg.Follow(ctx, key, before); err != nil { // only a warning: writing a variable does not require the right to update jobs
			out.Warning = fmt.Sprintf("The variable is written, but jobs that mount the %s %q do not follow a change of its keys: %v", key.Kind, key.Name, err)
		}
	}
	return out, err
}

// checkReserved refuses the paths at which older releases stored Kubernetes objects. The leader would take a variable there for one.
func checkReserved(path string) error {
	if strings.HasPrefix(path, kube.Records) {
		return model.Errorf(model.CodeInvalid, "%q is reserved for a Kubernetes object, which is no variable: use kubectl or steppe apply", path)
	}
	return nil
}

// Command returns the command that writes a variable, so that the caller can propose it together with other commands. If there
// are no items, the command deletes the variable. That too needs only write permission, because emptying a ConfigMap deletes
// its variable.
func (h *Handlers) Command(ctx context.Context, r *msg.VariableRequest) (fsm.Body, error) {
	v := &model.Variable{Namespace: r.RequestNamespace(), Path: r.Path, Items: r.Items}
	_, ofObject := kube.KeyOfVariable(v.Namespace, v.Path)
	if err := checkReserved(v.Path); err != nil {
		return nil, err
	}
	err := Authorize(ctx, v.Namespace, v.Path, acl.Write)
	if len(v.Items) == 0 && (err != nil || !ofObject) {
		err = Authorize(ctx, v.Namespace, v.Path, acl.Destroy)
	}
	if err != nil {
		return nil, err
	}
	if len(v.Items) == 0 {
		return &fsm.DeleteVariable{Namespace: v.Namespace, Path: v.Path, CAS: r.CAS}, h.checkApp(ctx, v)
	}
	return h.putCommand(ctx, v, r.CAS)
}

// checkApp keeps a repository from the variables of other apps.
func (h *Handlers) checkApp(ctx context.Context, v *model.Variable) error {
	return identity.CheckApp(h.cfg.Store.Snapshot(), rpc.PrincipalOf(ctx), v.Namespace, "the variable "+v.Path, func(job *model.Job) bool {
		return subpath.Within(v.Path, acl.JobVariables+"/"+job.ID) || v.Path == sets.Lists+apps.NameOf(job) ||
			job.TemplatesContain(`"`+v.Path+`"`) || job.TemplatesContain(`"`+v.Path+`/"`)
	})
}

// putCommand validates and encrypts a variable.
func (h *Handlers) putCommand(ctx context.Context, v *model.Variable, cas *uint64) (*fsm.PutVariable, error) {
	if err := cmp.Or(v.Validate(), checkReserved(v.Path), h.checkApp(ctx, v)); err != nil {
		return nil, err
	}
	k, err := h.sealingKey(ctx, false)
	if err != nil {
		return nil, err
	}
	cmd := &fsm.PutVariable{Namespace: v.Namespace, Path: v.Path, KeyID: k.id, CAS: cas}
	if cmd.Data, err = k.seal(v); err != nil {
		return nil, err
	}
	if now := h.cfg.Store.Snapshot().Variable(v.Namespace, v.Path); now != nil {
		if old, err := h.OpenLocal(now); err == nil && maps.Equal(old.Items, v.Items) {
			cmd.SameAs = now.ModifyIndex
		}
	}
	return cmd, nil
}

func (h *Handlers) delete(ctx context.Context, r *msg.VariableRequest) (*msg.VariableResponse, error) {
	if err := Authorize(ctx, r.RequestNamespace(), r.Path, acl.Destroy); err != nil {
		return nil, err
	}
	if err := model.ValidateVariablePath(r.Path); err != nil {
		return nil, err
	}
	if r.Namespace == model.AllNamespaces {
		return nil, model.Errorf(model.CodeInvalid, `variable %q needs one namespace, not "*"`, r.Path)
	}
	if err := checkReserved(r.Path); err != nil && h.cfg.Store.Snapshot().Variable(r.RequestNamespace(), r.Path) == nil {
		return nil, err
	}
	return h.write(ctx, r, &fsm.DeleteVariable{Namespace: r.RequestNamespace(), Path: r.Path, CAS: r.CAS, LockID: lockID(r), Forever: r.Forever})
}

// write proposes a change of a variable. On a conflict, the response includes the variable's current items only if the caller may read them.
func (h *Handlers) write(ctx context.Context, r *msg.VariableRequest, body fsm.Body) (*msg.VariableResponse, error) {
	out, err := h.writer.Propose(ctx, r.RequestID, body)
	if err != nil {
		return nil, err
	}
	res := out.Value.(*fsm.VariableResult)
	v := res.Variable
	if v.Namespace != r.RequestNamespace() || v.Path != r.Path {
		return nil, model.Errorf(model.CodeInvalid, "the idempotency token was used for another variable")
	}
	resp := &msg.VariableResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, Variable: &v, Conflict: res.Conflict, Locking: res.Locking}
	snap := h.cfg.Store.Snapshot()
	if !res.Conflict {
		v.Items = r.Items
	} else if now := snap.Variable(v.Namespace, v.Path); now != nil && Authorize(ctx, v.Namespace, v.Path, acl.Read) == nil {
		if resp.Variable, err = h.Open(ctx, now); err != nil {
			return nil, err
		}
	}
	if lock := snap.Lock(v.Namespace, v.Path); lock != nil && v.Lock == nil && (res.Conflict || lock.ID == lockID(r)) {
		resp.Variable.Lock = lock.Public(lock.ID == lockID(r) || rpc.PrincipalOf(ctx).Management)
	}
	return resp, nil
}
