package dumpfile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Plan says what the names in a dump of PostgreSQL stand for in one server. It holds no secret.
type Plan struct {
	// User is the role of the apps.
	User string
	// Databases has first the one for the apps.
	Databases []Database
	Roles     []Role
	// Foreign is set if the dump's apps had another login. Replaced has the roles whose place User takes.
	Foreign  bool     `json:",omitempty"`
	Replaced []string `json:",omitempty"`
	// Extended is set if the dump creates extensions in the apps' database. One of some schemas or tables does not.
	Extended bool `json:",omitempty"`
	// Notes tell the user how the result differs from the dump.
	Notes []string
}

// Database is one database of a dump.
type Database struct {
	Number int
	// Name is what it is to be called, or "" if it is loaded only to be thrown away.
	Name, Owner string
	// Options are for CREATE DATABASE.
	Options string
	// Described is set if the dump has the database's own settings and privileges.
	Described bool
}

// Role is what takes the place of a dump's role.
type Role struct {
	Name string
	// New is set if it must be created. Bare is set if the dump does not say how. Shared is set if the apps are to be its member.
	New, Bare, Shared bool
}

// Plan decides on the names, once the dump has been read. exists has the server's roles.
func (p *Postgres) Plan(exists map[string]bool) (*Plan, error) {
	main, err := p.main()
	if err != nil {
		return nil, err
	}
	plan := &Plan{User: p.User, Foreign: p.Former != "" || !p.Succeeds && !p.native(main, exists), Extended: main.extended}
	p.planRoles(plan, main, exists)
	for _, d := range p.databases {
		planned := Database{Number: d.number, Name: d.name, Owner: p.User, Options: d.options, Described: d.described}
		if d.owner != nil {
			planned.Owner = plan.Roles[d.owner.number].Name
		}
		switch {
		case d == main:
			planned.Name = p.Database
			plan.Databases = slices.Insert(plan.Databases, 0, planned)
			if d.name != "" && d.name != p.Database {
				plan.note("The dump's database %s becomes %s, which the apps use.", d.name, p.Database)
			}
			continue
		case d.name == "template1" && d.filled:
			plan.note("What the dump has in template1 is left out.")
			planned.Name = ""
		case !d.counts():
			planned.Name = ""
		}
		plan.Databases = append(plan.Databases, planned)
	}
	for _, what := range p.left {
		plan.note("The dump's %s are left out, because they belong to its own server.", what)
	}
	return plan, nil
}

func (p *Plan) note(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

// counts reports whether a database is more than one that every server has, or one that the dump only mentions.
func (d *database) counts() bool {
	return d.name != "template1" && (d.filled || d.described && d.name != "postgres" && d.name != "template0")
}

// main returns the database of the dump that the apps are to use.
func (p *Postgres) main() (*database, error) {
	if p.Former != "" && p.namesLogin() {
		return nil, refuse("the apps are to get the role %s and the database %s, and the dump has one of these already: rename that", p.User, p.Database)
	}
	if p.Succeeds {
		return p.database(cmp.Or(p.Former, p.Database)), nil
	}
	var candidates []string
	for _, d := range p.databases {
		if d.counts() {
			candidates = append(candidates, d.name)
		}
	}
	if len(candidates) > 1 { // many servers have an extension for monitoring there
		candidates = slices.DeleteFunc(candidates, func(name string) bool { return name == "postgres" && !p.database(name).hasTables })
	}
	switch {
	case len(candidates) == 1:
		return p.database(candidates[0]), nil
	case len(candidates) == 0 && (!p.cluster || p.current != nil):
		return p.here(), nil // an empty database
	case len(candidates) == 0:
		return nil, refuse("the dump has only roles, and would leave the database empty: run it in steppe db shell -admin")
	case slices.Contains(candidates, ""):
		return nil, refuse(`the dump begins in one database, and goes on in another with \connect. Dump one: %s`, programs["postgres"].command)
	}
	for _, usual := range []string{p.Database, "app", "postgres"} {
		if slices.Contains(candidates, usual) {
			return p.database(usual), nil
		}
	}
	return nil, refuse("the dump has the databases %.500s, and does not tell which one the apps use. Dump that one: %s",
		strings.Join(candidates, ", "), programs["postgres"].command)
}

// namesLogin reports whether the dump has the role or the database of the apps.
func (p *Postgres) namesLogin() bool {
	return slices.ContainsFunc(p.roles, func(r *role) bool { return r.name == p.User }) ||
		slices.ContainsFunc(p.databases, func(d *database) bool { return d.name == p.Database })
}

// native reports whether the dump's apps had the same login as the present ones, so that all names can stay.
func (p *Postgres) native(main *database, exists map[string]bool) bool {
	if main.owner == nil {
		return p.User != "postgres" && slices.ContainsFunc(p.roles, func(r *role) bool { return r.name == p.User && main.owners[r] })
	}
	return main.name == p.Database && (main.owner.name == p.User || main.owner.name != "postgres" && exists[main.owner.name])
}

// isApps reports whether the apps of a foreign dump may have been a role: the owner of the database, or a superuser. If that owner
// has no objects or is not known, they were whoever owns any and is a stranger here. A successor need not guess.
func (p *Postgres) isApps(d *database, r *role, exists bool) bool {
	if p.Former != "" {
		return r.name == p.Former
	}
	return r == d.owner || r.name == "postgres" || d.owners[r] && (r.superuser || !d.owners[d.owner] && !exists)
}

// servesApps reports whether a role owns objects that the apps of a foreign dump have used. A successor's have used every database.
func (p *Postgres) servesApps(main *database, r *role) bool {
	return main.owners[r] || p.Former != "" && slices.ContainsFunc(p.databases, func(d *database) bool { return d.owner == r || d.owners[r] })
}

// planRoles gives the apps what the apps of the dump's own server had.
func (p *Postgres) planRoles(plan *Plan, main *database, exists map[string]bool) {
	var bare, shared, logins, kept []string
	for _, r := range p.roles {
		planned := Role{Name: r.name}
		switch {
		case r.name == p.User:
			planned.New = p.Succeeds && r.name != "postgres"
		case plan.Foreign && p.isApps(main, r, exists[r.name]):
			planned.Name = p.User
			plan.Replaced = append(plan.Replaced, r.name)
		case !exists[r.name]:
			planned.New, planned.Bare = true, !r.defined
			if planned.Bare {
				bare = append(bare, r.name)
			}
			if r.login && r.superuser {
				logins = append(logins, r.name+" (a superuser)")
			} else if r.login {
				logins = append(logins, r.name)
			}
		case r.defined && r.name != "postgres":
			kept = append(kept, r.name)
		}
		planned.Shared = plan.Foreign && p.servesApps(main, r) && planned.Name != p.User && p.User != "postgres"
		if planned.Shared {
			shared = append(shared, r.name)
		}
		plan.Roles = append(plan.Roles, planned)
	}
	if plan.Replaced != nil {
		plan.note("The role %s gets what these had in the dump: %s.", p.User, strings.Join(plan.Replaced, ", "))
	}
	if shared != nil {
		plan.note("The role %s becomes a member of these, which own objects: %s.", p.User, strings.Join(shared, ", "))
	}
	if logins != nil {
		plan.note("These roles are created, and can log in with the passwords that they had: %s.", strings.Join(logins, ", "))
	}
	if bare != nil {
		plan.note("These roles get their rights, but cannot log in, because the dump only names them: %s. "+
			"ALTER ROLE NAME LOGIN PASSWORD 'SECRET' changes that.", strings.Join(bare, ", "))
	}
	if kept != nil {
		plan.note("These roles exist, and keep their passwords and attributes: %s.", strings.Join(kept, ", "))
	}
}

// Variables returns the commands that must precede a rewritten script. The name of each database is prefix and its number.
func (p *Plan) Variables(prefix string) string {
	quote := strings.NewReplacer(`\`, `\\`, `'`, `''`, "\n", `\n`, "\r", `\r`).Replace
	var b strings.Builder
	fmt.Fprintf(&b, "\\set steppe_user '%s'\n\\set steppe_database_0 %s%d\n", quote(p.User), prefix, p.Databases[0].Number)
	for _, d := range p.Databases {
		fmt.Fprintf(&b, "\\set steppe_database_%d %s%[1]d\n", d.Number, prefix)
	}
	for i, r := range p.Roles {
		fmt.Fprintf(&b, "\\set steppe_role_%d '%s'\n\\set steppe_new_%[1]d %[3]t\n", i, quote(r.Name), r.New)
	}
	return b.String()
}
