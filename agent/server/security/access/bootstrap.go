package access

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	// tokenFile holds the secret for the first management token. The leader deletes it once it has created that
	// token.
	tokenFile = "acl-bootstrap-token"
	// replacesFile makes tokenFile count after an earlier bootstrap. It has the word "replaces" and the secret of a token that then
	// ends. steppe init writes it when it takes over the package's agent.
	replacesFile = "acl-bootstrap-replaces"
	// resetFile lets an operator bootstrap access control again, by writing the index of the last bootstrap into it.
	resetFile = "acl-bootstrap-reset"
	// startTimeout bounds an attempt to start access control.
	startTimeout = 5 * time.Second
	// startInterval is how often the leader checks for tokenFile.
	startInterval = 2 * time.Second
)

// LeaderTasks start access control when the configuration asks for it, and delete expired tokens.
func (h *Handlers) LeaderTasks() []loop.Task {
	tasks := []loop.Task{{Run: h.collect, Interval: time.Minute, Failure: "cannot delete expired tokens"}}
	if !h.cfg.Enabled {
		return tasks
	}
	return append(tasks, loop.Task{
		Run:        h.start,
		Interval:   startInterval,
		MaxBackoff: startInterval,
		Failure:    "acl.enabled is set, but starting access control failed",
	})
}

// start turns access control on. If tokenFile exists, its token is created in the same log entry.
func (h *Handlers) start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	snap := h.deps.Store.Snapshot()
	secret, fault := h.readFile(tokenFile)
	if secret != "" && !isUUID(secret) {
		secret = ""
		fault = invalid("%s in the leader's data directory is not a UUID: correct or delete it", tokenFile)
	}
	if now := snap.ACLSettings(); now == nil || now.BootstrapIndex == 0 && secret != "" {
		cmd := &fsm.EnableACL{}
		if secret != "" {
			cmd.Token = h.bootstrapToken(secret)
		}
		if _, err := h.enable(ctx, cmd); err != nil {
			return err
		}
		h.deps.Logger.Info("access control is on", "bootstrapped", secret != "")
	}
	if secret != "" {
		if err := h.replaceToken(ctx, secret); err != nil {
			return err
		}
		h.removeFile(tokenFile)
	}
	return fault // with a damaged file, access control is on but has no token yet
}

// replaceToken follows replacesFile, if that exists. It can be repeated after a failure.
func (h *Handlers) replaceToken(ctx context.Context, secret string) error {
	order, err := h.readFile(replacesFile)
	if order == "" {
		return err
	}
	snap := h.deps.Store.Snapshot()
	if snap.ACLTokenOf(secret) == nil {
		if _, err := h.enable(ctx, &fsm.EnableACL{Token: h.bootstrapToken(secret), Reset: snap.ACLSettings().BootstrapIndex}); err != nil {
			return err
		}
	}
	if _, former, _ := strings.Cut(order, " "); former != "" && snap.ACLTokenOf(former) != nil {
		if _, err := h.propose(ctx, "", &fsm.DeleteACL{Noun: acl.Tokens, Keys: []string{snap.ACLTokenOf(former).AccessorID}}); err != nil {
			return err
		}
	}
	h.removeFile(replacesFile)
	return nil
}

func (h *Handlers) bootstrap(ctx context.Context, r *msg.ACLSecretRequest) (*msg.ACLRowResponse, error) {
	if _, err := h.deps.Proposer.ReadIndex(ctx); err != nil {
		return nil, err
	}
	switch {
	case !r.Enable && !h.cfg.Enabled && h.deps.Store.Snapshot().ACLSettings() == nil:
		return nil, fsm.ErrNoACL
	case r.Secret != "" && !isUUID(r.Secret):
		return nil, invalid("invalid acl token")
	}
	if secret, err := h.readFile(tokenFile); secret != "" || err != nil { // the token in the file takes precedence
		if err := h.start(ctx); err != nil {
			return nil, err
		}
	}
	cmd := &fsm.EnableACL{Token: h.bootstrapToken(cmp.Or(r.Secret, proposal.RandomID()))}
	reset, err := h.readFile(resetFile)
	if reset != "" {
		if cmd.Reset, err = strconv.ParseUint(reset, 10, 64); err != nil {
			err = invalid("%s in the leader's data directory must hold the reset index and nothing else", resetFile)
		}
	}
	if err == nil {
		err = cmd.Check(h.deps.Store.Snapshot())
	}
	if err != nil { // checked here so that anonymous callers cannot fill the log
		return nil, err
	}
	out, err := h.enable(ctx, cmd)
	if err != nil {
		return nil, err
	}
	if reset != "" {
		h.removeFile(resetFile)
	}
	h.deps.Logger.Info("access control is bootstrapped", "accessor", cmd.Token.AccessorID)
	return out, nil
}

func (h *Handlers) enable(ctx context.Context, cmd *fsm.EnableACL) (*msg.ACLRowResponse, error) {
	row, err := h.deps.Secrets.SealRow(ctx, acl.Row{Token: cmd.Token})
	if err != nil {
		return nil, err
	}
	return h.propose(ctx, "", &fsm.EnableACL{Token: row.Token, Reset: cmd.Reset})
}

// bootstrapToken keeps its name because scripts may look for it. Messages and the manual use the same words.
func (h *Handlers) bootstrapToken(secret string) *acl.Token {
	return &acl.Token{
		AccessorID: proposal.RandomID(), SecretID: secret, Name: "Bootstrap Token", Type: acl.TokenManagement,
		Global: true, CreateTime: h.deps.Now(),
	}
}

// readFile returns "" for a file that does not exist.
func (h *Handlers) readFile(name string) (string, error) {
	if h.cfg.Dir == "" {
		return "", nil
	}
	raw, err := os.ReadFile(filepath.Join(h.cfg.Dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err == nil {
		raw, err = textfile.Decode(name, raw)
	}
	if err != nil {
		return "", err
	}
	return strings.TrimSpace(string(raw)), nil
}

func (h *Handlers) removeFile(name string) {
	if err := os.Remove(filepath.Join(h.cfg.Dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		h.deps.Logger.Warn("a used bootstrap file remains: delete it", "error", err)
	}
}
