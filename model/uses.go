package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// Use is the uses block. Its group gets the address and the credentials of a service or a database, may connect to it, and starts
// after it. Package links finds what it names.
type Use struct {
	Name string
	// Namespace is "" for the job's own. Another one must have offered the service.
	Namespace string `msg:",omitempty" json:",omitempty"`
	// Variable gets the URL of a database. For a service, it replaces Name at the start of the names of its variables.
	Variable string `msg:",omitempty" json:",omitempty"`
	// Parts also gives the parts of a database's URL, such as PGHOST.
	Parts bool `msg:",omitempty" json:",omitempty"`
}

// Offer is the offer block. It says what the users of one of its group's services get.
type Offer struct {
	Name string
	// Namespaces may use the service, besides its own.
	Namespaces []string `msg:",omitempty" json:",omitempty"`
	// Variables name the secrets of the app, or the items of the job's own variable, that every user gets.
	Variables []string `msg:",omitempty" json:",omitempty"`
}

// Prefix returns the start of the names of the variables that a service gives, such as "SEARCH_".
func (u *Use) Prefix() string {
	return cmp.Or(u.Variable, strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(u.Name))) + "_"
}

// Use returns the group's uses block of a name, or nil.
func (g *TaskGroup) Use(name string) *Use {
	if g == nil {
		return nil
	}
	return seq.Find(slices.Values(g.Uses), func(u *Use) bool { return u.Name == name })
}

// Offer returns the group's offer block for a service, or nil.
func (g *TaskGroup) Offer(service string) *Offer {
	return seq.Find(slices.Values(g.Offers), func(o *Offer) bool { return strings.EqualFold(o.Name, service) })
}

// ServicesNamed returns the service blocks of a group that have a name, in any letter case.
func (j *Job) ServicesNamed(g *TaskGroup, name string) (blocks []*Service) {
	for t, s := range g.EachService {
		if own, _ := j.ServiceName(g, t, s); strings.EqualFold(own, name) {
			blocks = append(blocks, s)
		}
	}
	return blocks
}

// NeedsNewestLevel reports whether the job, which may be nil, has something that the previous release does not know.
func (j *Job) NeedsNewestLevel() bool {
	return j != nil && slices.ContainsFunc(j.TaskGroups, func(g *TaskGroup) bool {
		return g != nil && (len(g.Uses)+len(g.Offers) > 0 || g.ReplicatesItself())
	})
}

// ForPreviousLevel returns the job without that.
func (j *Job) ForPreviousLevel() *Job {
	if !j.NeedsNewestLevel() {
		return j
	}
	out := j.Copy()
	out.Settings = slices.DeleteFunc(out.Settings, func(s *Setting) bool { return s.Kind == SettingUses || s.Kind == SettingOffer })
	for _, g := range out.TaskGroups {
		g.Uses, g.Offers = nil, nil
		if g.Stateful != nil {
			g.Stateful.SelfReplicating = false
		}
	}
	return out
}

// maxOffered limits the namespaces and the variables of an offer.
const maxOffered = 256

func isVariableName(name string) bool {
	return PlainName(name, MaxNameLength, "_") && (name[0] < '0' || name[0] > '9')
}

func (c *dependencyChecker) uses(p Path, g *TaskGroup) {
	if len(g.Uses) > MaxDependencies {
		c.add(p, fmt.Sprintf("%d uses blocks are too many", len(g.Uses)), fmt.Sprintf("at most %d", MaxDependencies))
		return
	}
	prefixes := map[string]bool{}
	for _, u := range g.Uses {
		switch at := p.Label("uses", u.Name); {
		case !PlainName(u.Name, MaxNameLength, "-_."):
			c.add(at, fmt.Sprintf("%.40q is not the name of a service or a database", u.Name), `for one of another namespace, add namespace = "..."`)
		case g.Use(u.Name) != u:
			c.add(at, fmt.Sprintf("the label %q is used twice", u.Name), "")
		case u.Namespace != "" && !PlainName(u.Namespace, MaxNameLength, "-"):
			c.add(at.Attr("namespace"), fmt.Sprintf("%.40q is not the name of a namespace", u.Namespace), "")
		case !isVariableName(u.Prefix()):
			c.add(at.Attr("variable"), fmt.Sprintf("%.40q cannot begin the name of a variable", u.Prefix()), `variable = "NAME", with letters, digits and _`)
		case prefixes[u.Prefix()]:
			c.add(at.Attr("variable"), "another uses block gives the same variables", `variable = "NAME"`)
		}
		prefixes[u.Prefix()] = true
	}
}

func (c *dependencyChecker) offers(p Path, g *TaskGroup) {
	isNoNamespace := func(name string) bool { return !PlainName(name, MaxNameLength, "-") }
	isNoVariable := func(name string) bool {
		return !isVariableName(name) || slices.Contains([]string{"HOST", "PORT", "ADDR"}, name)
	}
	for _, o := range g.Offers {
		switch at := p.Label("offer", o.Name); {
		case len(c.job.ServicesNamed(g, o.Name)) == 0:
			c.add(at, fmt.Sprintf("the group has no service %.40q", o.Name), "the label is the name of one of its service blocks")
		case g.Offer(o.Name) != o:
			c.add(at, fmt.Sprintf("the label %q is used twice", o.Name), "")
		case c.job.Meta[MetaDatabase] != "":
			c.add(at, "a database is for the apps of its own namespace, and cannot be offered", "")
		case max(len(o.Namespaces), len(o.Variables)) > maxOffered:
			c.add(at, "it is too long", fmt.Sprintf("at most %d namespaces, and as many variables", maxOffered))
		case slices.ContainsFunc(o.Namespaces, isNoNamespace):
			c.add(at.Attr("namespaces"), "one of them is not the name of a namespace", "name each one in full")
		case slices.ContainsFunc(o.Variables, isNoVariable):
			c.add(at.Attr("variables"), "one of them cannot be offered", "names have letters, digits and _, and users get HOST, PORT and ADDR anyway")
		}
	}
}
