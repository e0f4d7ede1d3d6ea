package rotate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/auth"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/rotation"
)

// The steps after a theft. A server's also deletes the tokens at its start, and repeats that once the thief can make none.
var (
	afterClient = []string{rotation.RemoveMachine, rotation.AcceptGossip, rotation.UseGossip, rotation.DropGossip, rotation.ReplaceCertificates}
	afterServer = []string{
		rotation.RemoveMachine, rotation.AcceptAuthority, rotation.UseAuthority, rotation.DropAuthority,
		rotation.AcceptGossip, rotation.UseGossip, rotation.DropGossip,
		rotation.SwitchVariables, rotation.DeleteTokens, rotation.RenewIdentities, rotation.ReplaceCertificates, rotation.Reseal,
	}
)

// shortestID is the least of an ID that names a machine, so that a mistyped name does not.
const shortestID = 8

func isNamed(m rotation.Machine, name string) bool {
	return m.Name == name || len(name) >= shortestID && strings.HasPrefix(m.ID, name)
}

func (h *Handlers) theft(ctx context.Context, t *rotation.Theft) (*rotation.Status, error) {
	h.beginning.Lock()
	defer h.beginning.Unlock()
	if _, err := h.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	r := h.Store.Snapshot().Rotation()
	known := slices.ContainsFunc(r.Lost, func(m rotation.Machine) bool { return isNamed(m, t.Machine) && (m.Server || !t.Server) })
	switch {
	case t.Token != "":
		return h.status(h.giveToken(ctx, *r, t.Token))
	case t.Machine == "", known && (r.Step() != "" || r.OwesToken):
		return h.status(nil)
	}
	lost, err := h.find(t)
	if err != nil {
		return nil, err
	}
	return h.status(h.shutOut(ctx, r, lost))
}

// find returns the machine that the operator means. One that joined without a token counts as a server, since the first does.
func (h *Handlers) find(t *rotation.Theft) (rotation.Machine, error) {
	snap, found := h.Store.Snapshot(), map[string]rotation.Machine{}
	consider := func(id, name string) {
		row := snap.Joined(id)
		if m := (rotation.Machine{ID: id, Name: name, Server: t.Server || row == nil || row.Role == join.Server}); isNamed(m, t.Machine) {
			found[id] = m
		}
	}
	for a := range snap.AllJoined() {
		consider(a.ID, a.Name)
	}
	for _, m := range h.Members() {
		consider(m.ID, m.Meta.Name)
	}
	present := map[string]bool{}
	for _, a := range h.agents(&rotation.Rotation{}) {
		consider(a.ID, a.Name)
		present[a.ID] = a.up || a.Server
	}
	return choose(snap, t, found, present)
}

// choose picks among the machines that match. present has those that are up or are in Raft.
func choose(snap *state.Snapshot, t *rotation.Theft, found map[string]rotation.Machine, present map[string]bool) (rotation.Machine, error) {
	ids := seq.SortedKeys(found)
	restored := snap.BackupConfig() != nil && snap.BackupConfig().Recovery != nil
	switch {
	case len(ids) == 1 && restored && t.Server && present[ids[0]] && found[ids[0]].Name == t.Machine: // the former cluster's founder has no row
		return rotation.Machine{}, refuse("%s is a member of this cluster, which was restored from another. If this member is stolen, give its ID: %s. "+
			"If the other cluster's machine was, give a name that no machine has", t.Machine, ids[0])
	case len(ids) == 1:
		return found[ids[0]], nil
	case len(ids) > 1:
		for i, id := range ids {
			switch row := snap.Joined(id); {
			case row != nil && row.Revoked:
				ids[i] += " (removed)"
			case present[id]:
				ids[i] += " (the present member)"
			case restored && (row == nil || row.JoinTime < snap.ClusterMetadata().CreateTime):
				ids[i] += " (of the cluster that this one was restored from)"
			}
		}
		return rotation.Machine{}, refuse("several machines have had the name %.80q. Give the ID of the stolen one: %s", t.Machine, names(ids))
	case t.Server:
		return rotation.Machine{Name: t.Machine, Server: true}, nil
	}
	return rotation.Machine{}, refuse("the cluster knows no machine %.80q: see steppe node list. For a server that it has forgotten, add -server", t.Machine)
}

// shutOut begins the rotation after a theft. It takes the place of one that is under way, whose other steps follow.
func (h *Handlers) shutOut(ctx context.Context, before *rotation.Rotation, lost rotation.Machine) error {
	if lost.ID == h.ID {
		return cmp.Or(h.Host.HandOver(ctx, ""), error(model.Errorf(model.CodeUnavailable, "%s was the leader: try again", lost.Name)))
	}
	steps := afterClient
	if lost.Server || before.Step() != "" && before.ServerLost() {
		steps = afterServer
	}
	rest := seq.Select(before.Steps, func(s string) bool { return !slices.Contains(steps, s) && (s != rotation.Pause || !lost.Server) })
	cmd := &fsm.PutRotation{Rotation: h.next(before, rotation.Stolen, slices.Concat(steps, rest)), WithdrawJoinTokens: true, DeleteTokens: lost.Server}
	r, snap := &cmd.Rotation, h.Store.Snapshot()
	r.Lost = append(slices.Clip(r.Lost), lost)
	todo := append(namesakes(h.agents(r), lost), outside(snap, lost)...)
	r.Outside = addAdvice(r.Outside, todo, len(r.Lost) == 1)
	if err := h.prepare(ctx, cmd); err != nil {
		return err
	}
	if !h.quorumWithout(r.Away, lost.ID) {
		return refuse("without %s, too few servers are up to elect a leader: start the others, or remove them", lost.Name)
	}
	if lost.ID != "" {
		row := *cmp.Or(snap.Joined(lost.ID), &join.Agent{ID: lost.ID, Name: lost.Name, Role: join.Server})
		row.Revoked = true
		cmd.Agents = append(cmd.Agents, row)
	}
	if err := h.unseat(ctx, lost.ID); err != nil { // first, because the quorum may need it until then
		return err
	}
	h.Logger.Warn("shutting out a stolen machine", "name", lost.Name, "id", lost.ID, "server", lost.Server)
	err := h.propose(ctx, cmd)
	if model.CodeOf(err) == model.CodeConflict { // a step has ended meanwhile, and the caller repeats this
		return model.Errorf(model.CodeUnavailable, "%v", err)
	}
	return err
}

// Beginnings of lines of advice.
const (
	earlierAdvice  = "From an earlier theft, only if you have not done it yet: "
	namesakeAdvice = "ANOTHER "
)

// addAdvice puts the advice for a theft before what is kept. If that is from a finished rotation, it is marked, because to restore
// a volume once more would lose data.
func addAdvice(kept, todo []string, finished bool) []string {
	for _, line := range kept {
		plain := strings.TrimPrefix(line, earlierAdvice)
		switch {
		case slices.Contains(todo, plain), finished && strings.HasPrefix(line, namesakeAdvice):
		case finished:
			todo = append(todo, earlierAdvice+plain)
		default:
			todo = append(todo, line)
		}
	}
	return todo
}

// namesakes warns of the members that have the name of a removed machine, which the operator may have meant.
func namesakes(members []agent, lost rotation.Machine) (lines []string) {
	for _, a := range members {
		if a.Name == lost.Name && (a.up || a.Server) {
			lines = append(lines, fmt.Sprintf(namesakeAdvice+"%s IS STILL A MEMBER. If that is the stolen one, run: steppe rotate -stolen %s", a.Name, a.ID))
		}
	}
	return lines
}

func (h *Handlers) unseat(ctx context.Context, id string) error {
	h.Dismiss(id)
	if peers, _ := h.Host.Servers(); !slices.ContainsFunc(peers, func(s consensus.Server) bool { return s.ID == id }) {
		return nil
	}
	return h.Host.RemoveServer(ctx, id)
}

func (h *Handlers) remove(ctx context.Context, lost []rotation.Machine) error {
	for _, m := range lost {
		err := h.unseat(ctx, m.ID)
		if err == nil && h.Store.Snapshot().Node(m.ID) != nil {
			_, err = msg.NodePurge.Call(auth.AsRoot(ctx), h.RPC.Caller(), &msg.NodeWriteRequest{NodeID: m.ID})
		}
		if err != nil {
			return fmt.Errorf("removing %s: %w", m.Name, err)
		}
	}
	return nil
}

// giveToken makes the one token that follows the deletion of all. It waits for the end, so that no stolen key seals it.
func (h *Handlers) giveToken(ctx context.Context, r rotation.Rotation, secret string) error {
	switch {
	case h.Store.Snapshot().ACLTokenOf(secret) != nil:
		return nil
	case !r.OwesToken || r.Step() != "" || uuid.Validate(secret) != nil:
		return refuse("the new management token is made once, at the end of steppe rotate -stolen")
	}
	row, err := h.Secrets.SealRow(ctx, acl.Row{Token: &acl.Token{
		AccessorID: proposal.RandomID(), SecretID: secret, Name: "Bootstrap Token", Type: acl.TokenManagement, Global: true, CreateTime: h.Host.Now(),
	}})
	if err != nil {
		return err
	}
	r.OwesToken = false
	return h.propose(ctx, &fsm.PutRotation{Rotation: r, Token: row.Token})
}
