package apps

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// This file has the settings that change how one host name is served. A file's own rules are never overridden.

// permanentRedirect keeps the method of a request.
const permanentRedirect = 308

// IsRule reports whether a kind of setting is a rule for the host that the setting names.
func IsRule(kind string) bool {
	return kind == KindRedirect || IsGuard(kind) || kind == KindCompress
}

// IsGuard reports whether a kind of setting is a rule that asks visitors who they are.
func IsGuard(kind string) bool { return kind == KindLogin || kind == KindTeam }

// TeamRule returns the value of a rule of KindTeam.
func TeamRule(login *model.RouteLogin) string { return jsonText(login) }

// Team returns the login of a host, or nil.
func (u Unit) Team(host string) (login *model.RouteLogin) {
	_ = json.Unmarshal([]byte(u.Rule(KindTeam, host)), &login) // "" is no login
	return login
}

// Rule returns the URL to which a host redirects, its htpasswd line, its TeamRule, or any text if it is compressed. Without the rule,
// it returns "".
func (u Unit) Rule(kind, host string) string {
	for _, s := range u.Group.EachService {
		for _, r := range routesOf(s, host) {
			switch {
			case kind == KindRedirect && r.Redirect != nil:
				return strings.TrimSuffix(r.Redirect.To, strings.TrimSuffix(r.Path, "/"))
			case kind == KindLogin && r.BasicAuth != nil && len(r.BasicAuth.Users) > 0:
				return r.BasicAuth.Users[0]
			case kind == KindTeam && r.Login != nil:
				return TeamRule(r.Login)
			case kind == KindLogin && r.BasicAuth != nil, kind == KindCompress && r.Compress:
				return present
			}
		}
	}
	return ""
}

// SetRule gives one of the unit's hosts a value of Rule. "" ends the setting.
func (u Unit) SetRule(kind, host, value string) error {
	switch s := u.Setting(kind, host); {
	case s == nil && kind == KindTeam && value == u.Rule(kind, host): // its file has that login
	case s == nil && u.Rule(kind, host) != "":
		return model.Errorf(model.CodeConflict, "the %s of %s comes from a route in the file of %s: change it there", kind, host, u.Name())
	case value != "":
		u.put(u.Mark(kind, host), value)
	case s != nil:
		u.Unset(s)
	}
	return nil
}

func (u Unit) putRule(kind, host, value string) {
	for _, s := range u.Group.EachService {
		for _, r := range routesOf(s, host) {
			if len(r.Hosts) > 1 { // its other hosts stay as they are
				own := *r
				own.Hosts = []string{host}
				r.Hosts = slices.DeleteFunc(r.Hosts, func(other string) bool { return other == host })
				s.Routes, r = append(s.Routes, &own), &own
			}
			applyRule(r, kind, value)
		}
	}
}

func applyRule(r *model.Route, kind, value string) {
	switch {
	case kind == KindCompress:
		r.Compress = value != ""
	case kind == KindLogin && value == "":
		r.BasicAuth = nil
	case kind == KindLogin:
		r.BasicAuth = &model.RouteBasicAuth{Users: []string{value}}
	case kind == KindTeam && value == "":
		r.Login = nil
	case kind == KindTeam:
		r.Login = &model.RouteLogin{}
		_ = json.Unmarshal([]byte(value), r.Login) // TeamRule has written it
	case value == "":
		r.Redirect = nil
	default:
		r.Redirect = &model.RouteRedirect{To: value + strings.TrimSuffix(r.Path, "/"), Status: permanentRedirect}
	}
}

// rulesOf returns the settings of a host's rules.
func (u Unit) rulesOf(host string) []*model.Setting {
	return seq.Select(u.Job.Settings, func(s *model.Setting) bool { return IsRule(s.Kind) && s.Name == host && s.Group == u.Group.Name })
}

// OpenHosts returns the hosts that serve the unit to everybody.
func (u Unit) OpenHosts() []string {
	return slices.DeleteFunc(u.Hosts(), func(host string) bool { return len(u.guards(host)) > 0 || u.Rule(KindRedirect, host) != "" })
}

// KeepLogin gives the password and the login of one of an earlier unit's hosts to the hosts that are new, so that a new name opens nothing.
func (u Unit) KeepLogin(old Unit, host string) {
	for _, fresh := range u.OpenHosts() {
		for _, kind := range []string{KindLogin, KindTeam} {
			if old.Setting(kind, host) != nil && !slices.Contains(old.Hosts(), fresh) {
				u.put(u.Mark(kind, fresh), old.Rule(kind, host))
			}
		}
	}
}
