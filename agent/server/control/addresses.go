package control

import (
	"cmp"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
)

// addressInterval is the time between two checks for virtual addresses to assign or free.
const addressInterval = 30 * time.Second

// projectInterval is the shorter interval that replaces addressInterval after a Compose project has changed. A removed
// service's name must be marked as unused quickly, because until then it hides services of the same name in other projects.
const projectInterval = time.Second

// Addresses is the control loop that sets the cluster's range of virtual service addresses, and frees the unused ones.
//
// The leader's configured range replaces the cluster's only if no address would change. Otherwise servers with
// different settings would renumber all services at each election.
type Addresses struct {
	setting string
	next    time.Time // time of the next check
	named   bool      // a job or a registration has named a service since the last step
	hurried bool      // a Compose project has changed; see projectInterval
}

// NewAddresses creates the control loop. If setting is empty, the cluster keeps its address range, or gets the default if it has none.
func NewAddresses(setting string) *Addresses { return &Addresses{setting: setting} }

// Name implements loop.Component.
func (*Addresses) Name() string { return "addresses" }

// Reads implements loop.Component.
func (*Addresses) Reads() []state.Table {
	return []state.Table{state.TableConfig, state.TableJobVersions, state.TableRegistrations, state.TableServiceNetwork}
}

// Reset implements loop.Component.
func (k *Addresses) Reset(*state.Snapshot) { k.next = time.Time{} }

// Observe implements loop.Component.
func (k *Addresses) Observe(changes []state.Change) {
	for i := range changes {
		switch row := cmp.Or(changes[i].After, changes[i].Before).(type) {
		case *model.Job:
			k.hurried = k.hurried || verdict.IsCompose(row)
		case *model.ServiceRegistration:
			k.hurried = k.hurried || changes[i].After == nil && strings.Contains(row.ServiceName, ".")
		}
		switch row := changes[i].After.(type) {
		case *model.Job:
			k.named = k.named || len(row.ServiceNames()) > 0
		case *model.ServiceRegistration:
			k.named = true
		}
	}
}

// Step implements loop.Component.
func (k *Addresses) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	if soon := now.Add(projectInterval); k.hurried && soon.Before(k.next) {
		k.next = soon
	}
	k.hurried = false
	network := snap.ServiceNetwork()
	if now.Before(k.next) && (network != nil || !k.named) {
		return nil, k.next
	}
	k.next, k.named = now.Add(addressInterval), false
	cmd := &fsm.SettleAddresses{}
	switch {
	case k.setting != "" && (network == nil || network.Range != k.setting) && !Renumbers(snap, k.setting):
		cmd.Range = k.setting
	case !fsm.AddressesDue(snap, now.UnixNano()):
		return nil, k.next
	case network == nil:
		cmd.Range = model.DefaultServiceRange
	}
	return []fsm.Command{proposal.Of(cmd)}, k.next
}

// Renumbers reports whether applying a range would change addresses that are in use, because it does not contain
// the current range. Such a change needs an explicit command from the operator.
func Renumbers(snap *state.Snapshot, setting string) bool {
	p, err := model.ParseServiceRange(setting)
	have := snap.ServiceNetwork().Prefix()
	return err == nil && snap.Count(state.TableServiceAddresses) > 0 && (p.Bits() > have.Bits() || !p.Contains(have.Addr()))
}
