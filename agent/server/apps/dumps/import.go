package dumps

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/transfer"
)

// An import is a restore whose dump the database's own container makes. The source's URL is in an encrypted variable meanwhile, and
// reaches the container on standard input.

func sourcePath(database string) string { return acl.OwnedVariables(database) + "import" }

const sourceItem = "url"

func (h *Handlers) importKind() operations.Kind {
	forget := func(ctx context.Context, op *operations.Run) error {
		return h.cfg.Settings.EraseVariable(ctx, op, sourcePath(op.Subject))
	}
	undo := func(ctx context.Context, op *operations.Run) error {
		if err := forget(ctx, op); err != nil {
			return err
		}
		return h.undo(ctx, op)
	}
	return operations.Kind{
		Name: transfer.KindImport, Needs: msg.DatabaseImport.Needs, Undo: undo, Leftovers: leftSource,
		Goal: operations.SubjectServes,
		Steps: []operations.Step{
			{Name: "prepare", Run: h.step((*restore).prepare), Limit: prepareLimit},
			{Name: "dump", Run: h.step((*restore).dumpSource)},
			{Name: "load", Run: h.step((*restore).load)},
			{Name: "check", Run: h.step((*restore).check)},
			{Name: "compare", Run: h.step((*restore).compareSource)},
			{Name: "forget", Run: forget},
			{Name: "swap", Run: h.step((*restore).swap), Final: true},
			{Name: "finish", Run: h.step((*restore).finish), Limit: startLimit},
		},
	}
}

func leftSource(snap *state.Snapshot, op *operation.Operation) []string {
	path := sourcePath(op.Subject)
	if snap.Variable(op.Namespace, path) == nil {
		return nil
	}
	return []string{"the unfinished import leaves its source's URL in a variable. To be rid of it: steppe var delete " + hint.InNamespace(op.Namespace, path)}
}

// sourceOptions maps the parameters of a URL to the variables of PostgreSQL's clients.
var sourceOptions = map[string]string{
	"sslmode": "PGSSLMODE", "sslrootcert": "PGSSLROOTCERT", "sslnegotiation": "PGSSLNEGOTIATION", "channel_binding": "PGCHANNELBINDING",
	"options": "PGOPTIONS", "connect_timeout": "PGCONNECT_TIMEOUT", "target_session_attrs": "PGTARGETSESSIONATTRS", "application_name": "PGAPPNAME",
}

// loginOf turns a URL into the input that sourceLogin reads. Its errors repeat nothing that may be a part of the password.
func loginOf(text string) (string, error) {
	malformed := model.Errorf(model.CodeInvalid,
		"the source must be postgres://USER:PASSWORD@HOST:PORT/DATABASE, with characters such as @ / ? # %% in the password written as %%40 and so on")
	u, err := url.Parse(strings.TrimSpace(text))
	if err != nil || u.Scheme != "postgres" && u.Scheme != "postgresql" || u.User.Username() == "" || u.Hostname() == "" ||
		strings.Contains(u.EscapedPath()+u.RawQuery, "@") || u.Fragment != "" {
		return "", malformed
	}
	if address, _ := netip.ParseAddr(u.Hostname()); u.Hostname() == "localhost" || address.IsLoopback() {
		return "", model.Errorf(model.CodeInvalid, "the source is reached from the database's container, in which %s is the database itself: "+
			"name an address that the cluster can reach, or use steppe db restore with a dump", u.Hostname())
	}
	password, _ := u.User.Password()
	values := map[string]string{
		"PGHOST": u.Hostname(), "PGPORT": cmp.Or(u.Port(), "5432"), "PGUSER": u.User.Username(), "PGPASSWORD": password,
		"PGDATABASE": cmp.Or(strings.TrimPrefix(u.Path, "/"), u.User.Username()), "PGCONNECT_TIMEOUT": "15", "PGAPPNAME": "steppe db import",
	}
	query, err := url.ParseQuery(strings.ReplaceAll(u.RawQuery, "+", "%2B")) // for PostgreSQL, a plus is no space
	if err != nil {
		return "", malformed
	}
	for _, name := range seq.SortedKeys(query) {
		if sourceOptions[name] == "" {
			return "", model.Errorf(model.CodeInvalid, "the source's URL has the parameter %.40q: leave it out. These are known: %s",
				name, strings.Join(seq.SortedKeys(sourceOptions), ", "))
		}
		values[sourceOptions[name]] = query.Get(name)
	}
	if values["PGSSLROOTCERT"] == "system" {
		if cmp.Or(values["PGSSLMODE"], "verify-full") != "verify-full" { // anybody can get some certificate from a public authority
			return "", model.Errorf(model.CodeInvalid, "sslrootcert=system proves nothing unless the host's name is checked: give sslmode=verify-full")
		}
		values["PGSSLROOTCERT"], values["PGSSLMODE"] = lentAuthorities, "verify-full"
	}
	var lines strings.Builder
	for _, name := range seq.SortedKeys(values) {
		if strings.ContainsAny(values[name], "\n\x00") {
			return "", malformed
		}
		lines.WriteString(name + "=" + values[name] + "\n")
	}
	return lines.String() + "\n", nil
}

// lentAuthorities stands for sslrootcert=system, because the official image of Debian has no certificate authorities. Its directory is
// writable in every container.
const lentAuthorities = "/dev/shm/steppe-authorities.crt"

// lendAuthorities gives the container those that the leader's machine trusts and those of its own image, if a login needs them.
func (r *restore) lendAuthorities(ctx context.Context, login string) error {
	if !strings.Contains(login, "\nPGSSLROOTCERT="+lentAuthorities+"\n") {
		return nil
	}
	const script = `own=/etc/ssl/certs/ca-certificates.crt; { cat; echo; [ ! -r $own ] || cat $own; } >"$1.$$"; exec mv "$1.$$" "$1"`
	return r.run(ctx, command{script: script, args: []string{lentAuthorities}, in: remoteexec.Text(machineAuthorities())})
}

// machineAuthorities returns the certificates that this machine trusts, or "" if it has none in the usual places.
func machineAuthorities() string {
	files := []string{os.Getenv("SSL_CERT_FILE"), "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"}
	for _, file := range files {
		if text, err := os.ReadFile(file); err == nil {
			return string(text)
		}
	}
	return ""
}

// sourceLogin reads variables up to an empty line.
const sourceLogin = `while IFS= read -r setting && [ -n "$setting" ]; do export "$setting"; done
`

// source returns the asker for another server.
func (r *restore) source(login string) asker {
	return func(ctx context.Context, script string) ([]string, error) {
		rows, err := r.lines(ctx, command{script: sourceLogin + "export PGCLIENTENCODING=UTF8; " + psql + " -w", in: remoteexec.Text(login + script)})
		return rows, r.ofSource(err)
	}
}

func (r *restore) ofSource(err error) error {
	if exit, failed := errors.AsType[*remoteexec.ExitError](err); failed {
		return conflict("the source cannot be read from the container of %s, so nothing was changed: %v", r.job.ID, exit)
	}
	return err
}

func (r *restore) storedLogin(ctx context.Context) (string, error) {
	sealed := r.op.Snapshot().Variable(r.job.Namespace, sourcePath(r.job.ID))
	if sealed == nil {
		return "", fmt.Errorf("the variable %s with the source's URL was deleted, so nothing was changed", sourcePath(r.job.ID))
	}
	v, err := r.handlers.cfg.Settings.Secrets.Open(ctx, sealed)
	if err != nil {
		return "", err
	}
	login, err := loginOf(v.Items[sourceItem])
	if err != nil {
		return "", err
	}
	return login, r.lendAuthorities(ctx, login) // the container may be a new one
}

func (h *Handlers) startImport(ctx context.Context, req *msg.ImportDatabaseRequest) (*transfer.Plan, error) {
	snap := h.cfg.Store.Snapshot()
	if first := operations.StartedBy(snap, req.RequestID); first != nil {
		return &transfer.Plan{Operation: first}, nil
	}
	login, err := loginOf(req.Import.URL)
	if err != nil {
		return nil, err
	}
	r, err := h.enter(ctx, snap, req.RequestNamespace(), req.Name)
	if err != nil {
		return nil, err
	}
	keep, err := h.cfg.Settings.Secrets.Command(ctx, &msg.VariableRequest{
		WriteOptions: msg.WriteOptions{Namespace: r.job.Namespace}, Path: sourcePath(req.Name), Items: map[string]string{sourceItem: req.Import.URL},
	})
	if err != nil {
		return nil, err
	}
	if err := r.lendAuthorities(ctx, login); err != nil {
		return nil, err
	}
	r.Exclude = exclusion(*cmp.Or(req.Import.Exclude, &transfer.Exclusion{}))
	plan, err := r.planImport(ctx, r.source(login))
	if err != nil {
		return nil, err
	}
	plan.Apps = snap.UsersOf(r.job.Namespace, req.Name)
	plan.Operation, err = h.cfg.Driver.Start(ctx, operations.Request{
		Kind: transfer.KindImport, Namespace: r.job.Namespace, Subject: req.Name, RequestID: req.RequestID, DryRun: req.Import.DryRun,
		Holds: []string{operation.HoldJob(req.Name), operation.HoldVolume(r.volume.ID)}, Apps: append([]string{req.Name}, plan.Apps...),
		Data: progress{AsOwner: req.Import.AsOwner, Exclude: r.Exclude}, With: operations.With(keep),
	})
	return plan, err
}

func (r *restore) planImport(ctx context.Context, source asker) (*transfer.Plan, error) {
	from, bytes, err := measure(ctx, source, "pg_catalog.pg_database_size(pg_catalog.current_database())")
	if err != nil {
		return nil, err
	}
	to, _, err := measure(ctx, r.within("template1"), "0")
	if err != nil {
		return nil, err
	}
	if from > to {
		return nil, conflict("the source has PostgreSQL %d, which the pg_dump of %s, of version %d, cannot read. "+
			"First run steppe db upgrade -version %[1]d %[4]s", from, r.job.ID, to, r.here())
	}
	if err := r.Exclude.check(ctx, source, to); err != nil {
		return nil, err
	}
	needed, err := source(ctx, r.Exclude.variables()+listExtensions+` WHERE extname <> ALL (:'extensions')`)
	if err != nil {
		return nil, err
	}
	if err := r.checkExtensions(ctx, needed, "Use a database whose -image has them, or leave them out with -exclude-extension"); err != nil {
		return nil, err
	}
	room, err := r.room(ctx)
	if err == nil && room < bytes {
		err = r.noRoom(humanize.IBytes(uint64(bytes)) + " of data and their dump")
	}
	plan := &transfer.Plan{Name: r.job.ID, FromVersion: strconv.Itoa(from), Version: strconv.Itoa(to), Bytes: bytes, Pause: pauseFor(bytes)}
	if names := slices.Concat(r.Exclude.Schemas, r.Exclude.Extensions); len(names) > 0 {
		plan.Warnings = []string{"These are left out, and the import fails if other objects depend on them: " + strings.Join(names, ", ") + "."}
	}
	return plan, err
}

func (r *restore) dumpSource(ctx context.Context) error {
	if r.Stored > 0 {
		return nil
	}
	login, err := r.storedLogin(ctx)
	if err != nil {
		return err
	}
	before := census{}
	if err := before.add(ctx, r.source(login), r.Exclude.variables()+countObjects, ""); err != nil {
		return err
	}
	err = r.withinRoom(ctx, "the dump", func(ctx context.Context) error {
		// A dump that was interrupted may still write to its file.
		const script = sourceLogin + makeWork + `rm -f "$work/dump"; exec pg_dump -w --format=custom --compress=1 --file "$work/dump" "$@"`
		return r.ofSource(r.run(ctx, command{script: script, args: r.Exclude.options(), in: remoteexec.Text(login)}))
	})
	if err != nil {
		return err
	}
	size, err := r.lines(ctx, command{script: `exec stat -c %s "$work/dump"`})
	if err != nil {
		return err
	}
	if r.Stored, err = strconv.ParseInt(strings.Join(size, ""), 10, 64); err != nil {
		return fmt.Errorf("cannot tell the size of the dump: %w", err)
	}
	r.Archive, r.Census = true, before.digest()
	if err := r.save(ctx); err != nil {
		return err
	}
	return r.op.Say(ctx, "The source is dumped (%s).", humanize.IBytes(uint64(r.Stored)))
}

func (r *restore) compareSource(ctx context.Context) error {
	login, err := r.storedLogin(ctx)
	if err != nil {
		return err
	}
	original, copied := census{}, census{}
	if err := copied.add(ctx, r.within(r.scratch(r.Plan.Databases[0])), r.Exclude.variables()+countObjects, ""); err != nil {
		return err
	}
	if err := original.add(ctx, r.source(login), r.Exclude.variables()+countObjects, ""); err != nil {
		return err
	}
	if err := r.compare(ctx, original, copied, "Stop whatever writes to the source, and import again"); err != nil {
		return err
	}
	if err := r.nameMemberships(ctx, r.source(login)); err != nil {
		return err
	}
	return r.copyRoleSettings(ctx, r.source(login))
}

// ownSettings lists the settings of the role that logs in, in hexadecimal: its search path if that has a schema of its name, what ALTER
// ROLE has set, and its time zone. A "+" in front marks what any user may set. A role is made read-only to freeze the source, so the copy
// does not get that.
const ownSettings = `SELECT '+' || pg_catalog.encode(pg_catalog.convert_to('search_path=' || pg_catalog.replace(pg_catalog.current_setting('search_path'),
  '"$user"', pg_catalog.quote_ident(session_user)), 'UTF8'), 'hex') WHERE session_user = ANY (pg_catalog.current_schemas(false));
SELECT CASE WHEN n LIKE '%.%' OR n IN (SELECT pg_catalog.lower(name) FROM pg_catalog.pg_settings WHERE context = 'user')
  THEN '+' ELSE '' END || pg_catalog.encode(pg_catalog.convert_to(s, 'UTF8'), 'hex')
FROM pg_catalog.pg_db_role_setting, pg_catalog.unnest(setconfig) s, pg_catalog.lower(pg_catalog.split_part(s, '=', 1)) n
WHERE setdatabase IN (0, ` + sourceDatabase + `) AND setrole = (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = session_user)
  AND n <> 'default_transaction_read_only' ORDER BY setdatabase DESC;
SELECT '+' || pg_catalog.encode(pg_catalog.convert_to('TimeZone=' || setting, 'UTF8'), 'hex')
FROM pg_catalog.pg_settings WHERE name = 'TimeZone' AND setting !~ '^(Etc/)?(UTC|GMT)$' AND source NOT IN ('user', 'database', 'database user')`

const sourceDatabase = `(SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database())`

// memberships lists who is a member of the roles that have rights or objects in the source's database.
const memberships = `SELECT DISTINCT pg_catalog.pg_get_userbyid(member) || ' in ' || pg_catalog.pg_get_userbyid(roleid) FROM pg_catalog.pg_auth_members
WHERE roleid IN (SELECT refobjid FROM pg_catalog.pg_shdepend WHERE dbid = ` + sourceDatabase + `) ORDER BY 1 LIMIT 100`

// nameMemberships says what a dump of one database lacks. They are not copied, because a role of the same name may have more rights here.
func (r *restore) nameMemberships(ctx context.Context, source asker) error {
	all, err := source(ctx, memberships)
	if err != nil || len(all) == 0 {
		return err
	}
	return r.op.Say(ctx, "Warning: these memberships of the source's roles are not copied: %.1000s. To grant them: steppe db shell -admin %s",
		strings.Join(seq.Abridge(all, 10), ", "), r.here())
}

// addRoleSetting writes the catalog, because a setting is already in the form that is stored, and ALTER ROLE would quote a list again.
// What the dump has set for the role in this database stays, as it wins in the source.
const addRoleSetting = `SELECT d.oid AS db, r.oid AS role, convert_from(decode(%s, 'hex'), 'UTF8') AS added
FROM pg_database d, pg_roles r WHERE datname = %s AND rolname = %s \gset
BEGIN;
INSERT INTO pg_db_role_setting SELECT :db, :role, '{}' WHERE NOT EXISTS (SELECT FROM pg_db_role_setting WHERE (setdatabase, setrole) = (:db, :role));
UPDATE pg_db_role_setting SET setconfig = setconfig || :'added'::text WHERE (setdatabase, setrole) = (:db, :role)
AND NOT EXISTS (SELECT FROM unnest(setconfig) s WHERE split_part(s, '=', 1) = split_part(:'added', '=', 1));
COMMIT;
`

// copyRoleSettings gives the apps the search_path, the time zone and so on that they had with the source's URL. A dump lacks them.
// The source is somebody else's server, so it does not get to set what only a superuser may.
func (r *restore) copyRoleSettings(ctx context.Context, source asker) error {
	settings, err := source(ctx, ownSettings)
	if err != nil || len(settings) == 0 {
		return err
	}
	user, _ := apps.LoginOf(r.job)
	var script strings.Builder
	var leftOut []string
	for _, row := range settings {
		if setting, allowed := strings.CutPrefix(row, "+"); allowed {
			fmt.Fprintf(&script, addRoleSetting, literal(setting), literal(r.scratch(r.Plan.Databases[0])), literal(user))
			continue
		}
		setting, err := hex.DecodeString(row)
		if err != nil {
			return fmt.Errorf("the source lists the settings of its role in an unknown form: %w", err)
		}
		name, _, _ := strings.Cut(string(setting), "=")
		leftOut = append(leftOut, fmt.Sprintf("%.64q", name))
	}
	if _, err := r.sql(ctx, "%s", script.String()); err != nil || len(leftOut) == 0 {
		return err
	}
	return r.op.Say(ctx, "These settings of the source's role need a superuser, and are not copied: %.500s. To set them: steppe db shell -admin %s",
		strings.Join(leftOut, ", "), r.here())
}
