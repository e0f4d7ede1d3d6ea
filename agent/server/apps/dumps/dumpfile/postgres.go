package dumpfile

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
)

// Loader is the role as which a rewritten dump creates its objects. It must be a superuser.
const Loader = "steppe_loader"

// Postgres rewrites the SQL of pg_dump, pg_dumpall and pg_restore for psql. What its names mean is known only at the end of the dump,
// so they become variables, which Plan.Variables sets.
type Postgres struct {
	// User and Database are those of the apps.
	User, Database string
	// Succeeds is set if the server takes the place of the dump's own. All names then stay, and User gets the attributes that it had.
	Succeeds bool
	// Former goes with Succeeds if the apps get another login. It names the role and the database that User and Database replace.
	Former string
	// Shared collects the statements about roles and databases themselves, which must wait until the data is in place.
	Shared bytes.Buffer

	databases []*database
	roles     []*role
	current   *database
	// opened and closed count the comments with which dumps begin and end.
	opened, closed int
	cluster        bool
	left           []string
	split          *splitter
	// lends is set while new functions are given a search path.
	lends bool
}

type database struct {
	// name is empty, and number is 0, if the dump does not tell the name.
	name, options string
	number        int
	owner         *role
	// described is set if the dump has the database's own settings, and filled if it has objects.
	described, filled bool
	// extended is set if it creates extensions, and hasTables if it creates tables.
	extended, hasTables bool
	owners              map[*role]bool
}

type role struct {
	name   string
	number int
	// defined is set if the dump creates it.
	defined, login, superuser bool
}

// maxSharedBytes limits Postgres.Shared.
const maxSharedBytes = 8 << 20

// Rewrite copies a whole script from in to out. A second script goes on in the same database.
func (p *Postgres) Rewrite(out io.Writer, in *bufio.Reader) error {
	p.opened, p.closed = 0, 0
	p.split = &splitter{in: in, out: out, comment: p.comment, command: p.command, statement: p.statement}
	if err := p.split.write(p.connect()); err != nil {
		return err
	}
	if err := p.split.run(); err != nil {
		return err
	}
	switch {
	case p.opened+p.closed == 0:
		return refuse(`the file lacks the comments of pg_dump, so nothing tells that it is complete. `+
			`If you know that it is, add the last line "-- PostgreSQL database dump complete". Otherwise: %s`, programs["postgres"].command)
	case p.closed < p.opened:
		return errIncomplete
	}
	return p.split.write("\n" + commit + "\n")
}

// commit ends a transaction that a script has left open, which psql would silently roll back. Without BEGIN, other scripts would get a warning.
const commit = "BEGIN; COMMIT; "

func (p *Postgres) comment(line []byte) {
	switch string(bytes.TrimSpace(line)) {
	case "-- PostgreSQL database cluster dump":
		p.opened, p.cluster = p.opened+1, true
	case "-- PostgreSQL database dump":
		p.opened++
	case "-- PostgreSQL database dump complete", "-- PostgreSQL database cluster dump complete":
		p.closed++
	}
}

var connectCommand = lazy.Regexp(`^\\c(?:onnect)?\s+(?:-reuse-previous=on "dbname='(.*)'"|("(?:[^"]|"")+"|[^\s"=;]+);?)$`)

func (p *Postgres) command(line string) (string, error) {
	verb, _, _ := strings.Cut(line, " ")
	if slices.Contains([]string{`\restrict`, `\unrestrict`, `\encoding`}, verb) {
		return "", nil
	}
	found := connectCommand().FindStringSubmatch(line)
	if found == nil {
		return "", refuse("line %d of the dump has the command %.20s of psql, which a dump does not need: remove it", p.split.line, verb)
	}
	target := strings.NewReplacer(`""`, `"`, `\\`, `\`, `\'`, `'`).Replace(found[1])
	target += found[2]
	if strings.HasPrefix(found[2], `"`) {
		target = unquote(target)
	}
	p.current = p.database(target)
	return commit + p.connect(), nil
}

// connect stays on one line, so that errors name the dump's own lines.
func (p *Postgres) connect() string {
	return fmt.Sprintf(`\connect :steppe_database_%d \\`+asLoader, cmp.Or(p.current, &database{}).number)
}

func (p *Postgres) statement(text string, whole bool) (string, error) {
	if len(p.databases) > maxNames || len(p.roles) > maxNames || p.Shared.Len() > maxSharedBytes {
		return "", errTooManyNames
	}
	rewritten, err := p.apply(text)
	if err != nil {
		return "", err
	}
	if !whole && rewritten != text {
		return "", refuse("the statement at line %d of the dump is too long", p.split.line)
	}
	return rewritten + strings.Repeat("\n", max(0, strings.Count(text, "\n")-strings.Count(rewritten, "\n"))), nil
}

// here returns the database that the session is in.
func (p *Postgres) here() *database {
	if p.current == nil {
		p.current = p.database("")
	}
	return p.current
}

func (p *Postgres) database(name string) *database {
	at := slices.IndexFunc(p.databases, func(d *database) bool { return d.name == name })
	if at >= 0 {
		return p.databases[at]
	}
	d := &database{name: name, owners: map[*role]bool{}}
	if name != "" {
		d.number = len(p.databases) + 1
	}
	p.databases = append(p.databases, d)
	return d
}

func (p *Postgres) role(name string) *role {
	at := slices.IndexFunc(p.roles, func(r *role) bool { return r.name == name })
	if at < 0 {
		at, p.roles = len(p.roles), append(p.roles, &role{name: name, number: len(p.roles)})
	}
	return p.roles[at]
}
