package repos

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// A fork is a preview whose code and data are those of a moment of its app. Its record is in the meta of its namespace, so it is
// deleted together with all that it has.

const (
	// ForkPrefix begins the namespace of a fork.
	ForkPrefix = "fork-"
	// MetaFork is the meta key of the Fork, as JSON. metaForkParent has the ID of the app's namespace.
	MetaFork       = "steppe.fork"
	metaForkParent = "steppe.fork.parent"

	// MaxForks limits the forks of an app. That of a rehearsal does not count.
	MaxForks = 5
	// DefaultForkTTL is how long a fork stays, and MaxForkTTL the most that can be asked for.
	DefaultForkTTL = 24 * time.Hour
	MaxForkTTL     = 30 * 24 * time.Hour
	// RehearsalName is the name of the fork on which a deploy is rehearsed.
	RehearsalName = "rehearsal"
	// Internet, in ForkAccess.Allow, stands for all addresses outside the cluster.
	Internet = "internet"

	maxForkName = 20
	maxAllowed  = 32
)

// The states of a fork.
const (
	ForkStarting = "starting"
	ForkRunning  = "running"
	ForkFailed   = "failed"
	ForkDeleting = "deleting"
)

// ForkRequest asks for a fork. All fields are optional.
type ForkRequest struct {
	// Name tells it from the app's other forks. The default is a number.
	Name string
	// At is its moment, in unix nanoseconds, or 0 for now.
	At int64
	// TTL is how long it stays.
	TTL time.Duration
	ForkAccess
}

// Fork is a private copy of an app. Times are unix nanoseconds.
type Fork struct {
	// Parent is the namespace of the app, and Namespace the fork's own.
	Parent, App, Name, Namespace string
	// At is the moment whose data it has, and Release the number of the app's release of then.
	At      int64
	Release int
	// Oldest is set if a volume has no log, and so has a backup from before At. It is the time of the oldest such backup.
	Oldest int64 `json:",omitempty"`
	ForkAccess
	// Author has made it, with the token whose accessor ID is Accessor. Operation is the ID of the operation that fills it.
	Author, Accessor, Operation string
	CreateTime, ExpireTime      int64
	// Status and URLs are set in answers.
	Status string   `json:",omitempty"`
	URLs   []string `json:",omitempty"`
}

// DataText says how old the fork's data is.
func (f *Fork) DataText(timeText func(int64) string) string {
	if f.Oldest == 0 {
		return timeText(f.At)
	}
	return timeText(f.At) + ", in part of " + timeText(f.Oldest)
}

// ForkNamespace returns the name of the namespace for a fork.
func ForkNamespace(parent, app, name string) string {
	namespace := ForkPrefix + name + "--" + slug(app, 16)
	if parent != model.DefaultNamespace {
		namespace += "--" + slug(parent, 10)
	}
	return namespace
}

// IsFork reports whether a namespace, which may be nil, holds a fork.
func IsFork(ns *tenancy.Namespace) bool {
	return OwnerOf(ns) != "" && strings.HasPrefix(ns.Name, ForkPrefix)
}

// ForkOf returns the fork that a namespace holds, or nil. A damaged record gives one that has expired.
func ForkOf(ns *tenancy.Namespace) *Fork {
	if !IsFork(ns) {
		return nil
	}
	var f Fork
	_ = json.Unmarshal([]byte(ns.Meta[MetaFork]), &f) // see above
	f.Parent, f.App, _ = strings.Cut(OwnerOf(ns), "/")
	f.Namespace = ns.Name
	return &f
}

// IsForkOf reports whether a fork's namespace was made for the one that now has the name of its parent, which may be nil.
func IsForkOf(ns, parent *tenancy.Namespace) bool {
	id := ns.Meta[metaForkParent]
	return parent != nil && (id == parent.ID || parent.Is(id))
}

// Meta returns what the fork adds to the meta of its namespace.
func (f *Fork) Meta(parent *tenancy.Namespace) map[string]string {
	record, _ := json.Marshal(f) // it has only texts and numbers
	return map[string]string{MetaPreview: f.Parent + "/" + f.App, MetaFork: string(record), metaForkParent: parent.ID, MetaLogin: "on"}
}

// Expiring returns a copy of a fork's namespace that expires at some time.
func Expiring(ns *tenancy.Namespace, at int64) *tenancy.Namespace {
	next, f := *ns, ForkOf(ns)
	f.ExpireTime, next.Meta = at, maps.Clone(ns.Meta)
	record, _ := json.Marshal(f) // it has only texts and numbers
	next.Meta[MetaFork] = string(record)
	return &next
}

// Check returns an error if the request is not valid.
func (r *ForkRequest) Check() error {
	switch {
	case r.Name != "" && (slug(r.Name, maxForkName) != r.Name || r.Name == RehearsalName):
		return model.Errorf(model.CodeInvalid, "%.40q cannot name a fork: use up to %d lower-case letters, digits and single hyphens, and not %q",
			r.Name, maxForkName, RehearsalName)
	case r.TTL != 0 && (r.TTL < time.Second || r.TTL > MaxForkTTL):
		return model.Errorf(model.CodeInvalid, "a fork can stay for up to 30 days, and not for %v", r.TTL)
	}
	_, err := r.Rules("")
	return err
}

// Rules returns the outbound rules for Allow. inner is the range of the cluster's network.
func (a *ForkAccess) Rules(inner string) (rules []*model.NetworkRule, err error) {
	if len(a.Allow) > maxAllowed || len(strings.Join(append(a.Secrets[:len(a.Secrets):len(a.Secrets)], a.Allow...), " ")) > 4<<10 {
		return nil, model.Errorf(model.CodeInvalid,
			"a fork can be allowed %d destinations, and their names and those of its secrets can have 4 KiB", maxAllowed)
	}
	for _, text := range a.Allow {
		if text == Internet {
			rules = append(rules, InternetRules(inner)...)
			continue
		}
		rule, err := allowedRule(text)
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "%.80q is no destination: %v", text, err)
		}
		rules = append(rules, rule)
	}
	return rules, nil
}

func allowedRule(text string) (*model.NetworkRule, error) {
	if _, err := model.ParseAddressRange(text); err == nil {
		return &model.NetworkRule{CIDR: text}, nil
	}
	if to, err := netip.ParseAddrPort(text); err == nil && to.Port() != 0 && to.Addr().Zone() == "" {
		return &model.NetworkRule{CIDR: to.Addr().String(), Ports: []string{fmt.Sprint(to.Port())}}, nil
	}
	namespace, job, _ := strings.Cut(text, "/")
	if model.PlainName(namespace, model.MaxNameLength, "-") && model.PlainName(job, model.MaxNameLength, "-_.") {
		return &model.NetworkRule{Namespace: namespace, Job: job}, nil
	}
	return nil, fmt.Errorf("write %s, an address such as 203.0.113.7:443, a range, or NAMESPACE/JOB. A host name's addresses can change", Internet)
}
