package settings

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/crypto/bcrypt"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
)

// maxPasswordBytes is the most that bcrypt reads.
const maxPasswordBytes = 72

func (d *draft) domains(ctx context.Context, u apps.Unit, c *apps.Change) error {
	if c.DomainPort < 0 || c.DomainPort > model.MaxPort {
		return invalid("%d is not a port: write a number from 1 to %d", c.DomainPort, model.MaxPort)
	}
	for _, host := range seq.Map(c.AddDomains, model.CanonicalHost) { // first, so that a renamed domain keeps its rules
		if err := d.checkHost(u, host); err != nil {
			return err
		}
		port := c.DomainPort
		if port == 0 && len(u.HTTPPorts()) == 0 {
			port = d.exposedPort(ctx, u.Image())
		}
		isNew := !slices.Contains(u.Hosts(), d.written(u, host))
		if err := u.AddDomain(d.written(u, host), port); err != nil {
			return err
		}
		if isNew {
			d.because("%s added", host)
			d.settleLogin(u, host, c)
		}
	}
	for _, host := range seq.Map(c.RemoveDomains, model.CanonicalHost) {
		d.because("%s removed", host)
		if err := u.RemoveDomain(d.written(u, host)); err != nil {
			return err
		}
		for _, other := range u.Hosts() {
			if to, err := url.Parse(u.Rule(apps.KindRedirect, other)); err == nil && to.Hostname() == host && !slices.Contains(c.RemoveDomains, other) {
				d.warn("%s still redirects to %s", other, host)
			}
		}
	}
	if c.DomainRules == nil {
		return nil
	}
	hosts := seq.Map(c.AddDomains, model.CanonicalHost)
	var changed []hostGuard
	for _, host := range hosts {
		if c.DomainRules.Login != nil {
			changed = append(changed, hostGuard{host, apps.KindLogin, u.Rule(apps.KindLogin, d.written(u, host))})
		}
		if changesTeam(c.DomainRules) {
			changed = append(changed, hostGuard{host, apps.KindTeam, u.Rule(apps.KindTeam, d.written(u, host))})
		}
	}
	if err := d.setRules(u, hosts, c.DomainRules); err != nil {
		return err
	}
	for _, guard := range changed {
		if err := d.guardOthers(u, guard); err != nil {
			return err
		}
	}
	return nil
}

// hostGuard names the password or the login of a host, with its value before a change.
type hostGuard struct{ host, kind, before string }

func changesTeam(r *apps.DomainRules) bool {
	return r.TeamOnly != nil || r.Roles != nil || r.Open != nil
}

// guardOthers gives a host's password or login to the app's other services that serve a path of it, if lead serves the rest. They
// follow a change of it too, from what lead had before. It never ends one, and leaves those alone that have their own.
func (d *draft) guardOthers(lead apps.Unit, g hostGuard) error {
	if !lead.ServesRoot(d.written(lead, g.host)) {
		return nil
	}
	now := lead.Rule(g.kind, d.written(lead, g.host))
	for _, u := range apps.Units(d.app.Jobs...) {
		host := d.written(u, g.host)
		own := u.Rule(g.kind, host)
		switch {
		case u.Group == lead.Group || u.Task != apps.MainTask(u.Group) || !slices.Contains(u.Hosts(), host) || own == now:
		case now != "" && (own == "" || own == g.before && u.Setting(g.kind, host) != nil):
			if err := u.SetRule(g.kind, host, now); err != nil {
				return err
			}
		default:
			d.warn("%s keeps its %s at %s. To change that too, repeat the command for %s/%[1]s", u.Name(), g.kind, g.host, d.app.App)
		}
	}
	return nil
}

func hasLogin(u apps.Unit) bool {
	return slices.ContainsFunc(u.Settings(), func(s *model.Setting) bool { return apps.IsGuard(s.Kind) })
}

// guardedNames returns the hosts of a service, as its job has them, that take a guard from another host.
func guardedNames(snap *state.Snapshot, u apps.Unit) (hosts []string) {
	entries, auto := routing.Blocks(u.Job), generatedHost(snap, u)
	inCopy := repos.OwnerOf(snap.Namespace(u.Job.Namespace)) != ""
	for i, e := range entries {
		e.Number, e.Generated = i, e.Host == "" || inCopy || apps.IsGenerated(u.Job, e.Host, snap.IngressSettings().Domain)
	}
	written := seq.Map(entries, func(e *routing.Entry) string { return cmp.Or(e.Host, apps.AutoHost) })
	for _, e := range entries {
		e.Host = cmp.Or(e.Host, auto)
	}
	for _, e := range routing.TakeGuards(entries) {
		if e != entries[e.Number] && routing.Provides(u.Job, u.Group, e.Service) {
			seq.AddOnce(&hosts, written[e.Number])
		}
	}
	return hosts
}

// openHosts returns the hosts of a service that ask nobody who they are.
func openHosts(snap *state.Snapshot, u apps.Unit) []string {
	guarded := guardedNames(snap, u)
	return slices.DeleteFunc(u.OpenHosts(), func(host string) bool { return slices.Contains(guarded, host) })
}

// isOpen reports whether a service has a public host name that asks for no login.
func isOpen(snap *state.Snapshot, u apps.Unit) bool {
	return slices.ContainsFunc(openHosts(snap, u), func(host string) bool { return reach.OfHost(host) == reach.Everybody })
}

// settleLogin decides on the password and the login that a new host has taken from another. They stay if the host replaces one, or
// if the app is open nowhere.
func (d *draft) settleLogin(u apps.Unit, host string, c *apps.Change) {
	rules := cmp.Or(c.DomainRules, &apps.DomainRules{})
	opens := len(c.RemoveDomains) == 0 && c.DomainPort == 0 && isOpen(d.snap, u)
	settle := func(kind, option string, given bool) {
		switch s := u.Setting(kind, host); {
		case s == nil || given:
		case opens:
			u.Unset(s)
		default:
			d.warn("%s asks for the same %s as the app's other domains. To open it: steppe domain add %s %[1]s %[4]s", host, kind, d.app.App, option)
		}
	}
	settle(apps.KindLogin, "-user=", rules.Login != nil)
	settle(apps.KindTeam, "-login=false", rules.TeamOnly != nil)
}

// teamRule returns a host's login after a change of its rules, or "" if it is to have none.
func (d *draft) teamRule(now *model.RouteLogin, rules *apps.DomainRules) (string, error) {
	detailed := rules.Roles != nil || rules.Open != nil
	switch {
	case rules.TeamOnly != nil && !*rules.TeamOnly && detailed, rules.TeamOnly == nil && now == nil:
		return "", invalid("roles and open paths belong to a login: add -login")
	case rules.TeamOnly != nil && !*rules.TeamOnly:
		return "", nil
	}
	login := cmp.Or(now, &model.RouteLogin{})
	if rules.Roles != nil {
		login.Roles = *rules.Roles
	}
	if rules.Open != nil {
		login.Open = *rules.Open
	}
	for _, role := range login.Roles {
		if d.snap.ACLRoleNamed(role) == nil && d.snap.ACLPolicy(role) == nil {
			d.warn("no role or policy is named %.60q yet: see steppe acl role list, and steppe acl policy list", role)
		}
	}
	return apps.TeamRule(login), nil
}

// written returns a host as the service's job has it.
func (d *draft) written(u apps.Unit, host string) string {
	if host == generatedHost(d.snap, u) && !slices.Contains(u.Hosts(), host) { // it may have been added before the cluster had its domain
		return apps.AutoHost
	}
	return host
}

func (d *draft) setRules(u apps.Unit, hosts []string, rules *apps.DomainRules) (err error) {
	if len(hosts) == 0 {
		return invalid("the rules of a domain need its host, in AddDomains")
	}
	values := map[string]string{}
	if rules.Redirect != nil {
		if values[apps.KindRedirect], err = d.redirectTarget(u, hosts, *rules.Redirect); err != nil {
			return err
		}
	}
	if rules.Login != nil {
		if values[apps.KindLogin], err = userLine(*rules.Login, u.Rule(apps.KindLogin, d.written(u, hosts[0]))); err != nil {
			return err
		}
	}
	if rules.Compress != nil {
		values[apps.KindCompress] = map[bool]string{true: "on"}[*rules.Compress]
	}
	for _, host := range hosts {
		if changesTeam(rules) {
			if values[apps.KindTeam], err = d.teamRule(u.Team(d.written(u, host)), rules); err != nil {
				return err
			}
		}
		for _, kind := range seq.SortedKeys(values) {
			if err := u.SetRule(kind, d.written(u, host), values[kind]); err != nil {
				return err
			}
			if values[kind] == "" {
				d.because("no %s for %s", kind, host)
			} else {
				d.because("%s for %s", kind, host)
			}
		}
	}
	if values[apps.KindLogin]+values[apps.KindTeam] != "" || rules.Redirect != nil && *rules.Redirect == "" {
		d.warnOfOpenHosts(u)
	}
	return nil
}

// warnOfOpenHosts names the domains that their author has left open beside one with a password.
func (d *draft) warnOfOpenHosts(u apps.Unit) {
	open := openHosts(d.snap, u)
	if i := slices.Index(open, apps.AutoHost); i >= 0 {
		open[i] = generatedHost(d.snap, u)
	}
	if len(open) > 0 && hasLogin(u) {
		d.warn("%s is also served WITHOUT a password or login, at %s: set one there too, or use steppe domain delete", u.Name(), strings.Join(open, ", "))
	}
}

// redirectTarget returns the URL for a host or a URL, or "" for "".
func (d *draft) redirectTarget(u apps.Unit, hosts []string, text string) (string, error) {
	if text == "" {
		return "", nil
	}
	full := text
	if !strings.Contains(text, "://") {
		host, path, _ := strings.Cut(text, "/")
		full = releases.URLOf(d.snap, &routing.Entry{Host: model.CanonicalHost(host), Route: &model.Route{Path: "/" + path}})
	}
	to, err := url.Parse(full)
	if err != nil || to.Scheme != "http" && to.Scheme != "https" || to.User != nil || strings.ContainsAny(full, "?#*") || len(full) > maxNameBytes ||
		model.CheckHost(model.CanonicalHost(to.Hostname())) != nil {
		return "", invalid("%.80q is no target of a redirect: write a host such as example.com, or a URL without a query", text)
	}
	if host := model.CanonicalHost(to.Hostname()); slices.Contains(hosts, host) || u.Rule(apps.KindRedirect, d.written(u, host)) != "" {
		return "", invalid("%s would redirect too: name the host that serves the app", host)
	}
	return strings.TrimSuffix(full, "/"), nil
}

// userLine returns the htpasswd line for USER:PASSWORD, or "" for "". It keeps the present line if that has the same.
func userLine(login, present string) (string, error) {
	if login == "" {
		return "", nil
	}
	user, password, _ := strings.Cut(login, ":")
	if user == "" || password == "" || len(user) > maxNameBytes || len(password) > maxPasswordBytes || strings.ContainsFunc(login, unicode.IsControl) {
		return "", invalid("a login needs a user, and a password of one line with at most %d bytes", maxPasswordBytes)
	}
	if hash, same := strings.CutPrefix(present, user+":"); same && bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil {
		return present, nil
	}
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
	return user + ":" + string(hash), err
}

// checkHost refuses a host name that the service cannot have. Admission refuses those of other namespaces, without naming jobs.
func (d *draft) checkHost(u apps.Unit, host string) error {
	if err := model.CheckHost(host); err != nil {
		return invalid("%v", err)
	}
	if d.deploys || slices.Contains(u.Hosts(), host) { // another app may serve other paths of it
		return nil
	}
	ns := d.snap.Namespace(d.namespace)
	generated := host == apps.AutoHost || host == routing.GeneratedHost(d.snap.IngressSettings().Domain, d.namespace, d.app.App)
	if d.role != "" && !generated && ns != nil && ns.HostViolation(host) != "" { // admission would say so only at the first deploy
		return invalid("%s", ns.HostViolation(host))
	}
	for e := range d.snap.RoutesOfHost(host) {
		if job := d.snap.Job(e.Namespace, e.JobID); job != nil && e.Namespace == d.namespace && apps.NameOf(job) != d.app.App {
			return conflict("%s is taken by the app %q: first run steppe domain delete %[2]s %[1]s", host, apps.NameOf(job))
		}
	}
	return nil
}

// exposedPort returns the HTTP port that an image declares, or 0 if that is not known.
func (d *draft) exposedPort(ctx context.Context, image string) int {
	out, err := msg.ImageInspect.Call(ctx, d.Caller, &msg.ImageInspectRequest{WriteOptions: msg.WriteOptions{Namespace: d.namespace}, Ref: image})
	if err != nil || len(out.Images) == 0 {
		return 0
	}
	ports := seq.Select(out.Images[0].Ports, func(text string) bool { return !strings.HasSuffix(text, "/udp") })
	for _, text := range ports {
		if port, _ := strconv.Atoi(strings.TrimSuffix(text, "/tcp")); port == routing.DefaultHTTPPort || len(ports) == 1 {
			return port
		}
	}
	return 0
}
