package dumps

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/server/apps/dumps/dumpfile"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// earlierPrefix begins the names of the databases that are set aside. The time, the operation's tag and a number follow.
	earlierPrefix = "steppe_earlier_"
	// nameSetting is the setting in which a database keeps its real name while it has another.
	nameSetting = "steppe.name"
	// ownerSetting keeps the owner of a database that is set aside. Meanwhile that is the superuser, so that apps can neither open nor drop it.
	ownerSetting = "steppe.owner"
	// rolesSetting is the setting in which a database that is set aside keeps what a restore may change of roles: logins and settings.
	rolesSetting = "steppe.roles"
)

// renaming is the keeper for PostgreSQL. The name of earlier data is the beginning of the names of its databases.
type renaming struct{}

// waiting is a query for the databases whose names begin with :'prefix' and that wait to take the name in the column target.
const waiting = `SELECT d.oid, d.datname, substr(setting, length('` + nameSetting + `=') + 1) AS target
	FROM pg_database d JOIN pg_db_role_setting s ON s.setdatabase = d.oid AND s.setrole = 0, unnest(s.setconfig) setting
	WHERE strpos(d.datname, :'prefix') = 1 AND strpos(setting, '` + nameSetting + `=') = 1`

// exchange renames each waiting database, and closes the one that had the name.
const exchange = `SELECT unnest(ARRAY[
		format('ALTER DATABASE %I RENAME TO %I', target, aside), format('ALTER DATABASE %I ALLOW_CONNECTIONS false', aside),
		format('ALTER DATABASE %I SET ` + nameSetting + ` = %L', aside, target), format('ALTER DATABASE %I SET ` + rolesSetting + ` = %L', aside, :'roles'),
		format('ALTER DATABASE %I SET ` + ownerSetting + ` = %L', aside, pg_get_userbyid(datdba)), format('ALTER DATABASE %I OWNER TO postgres', aside)])
	FROM (SELECT target, :'aside' || row_number() OVER (ORDER BY oid) AS aside FROM (` + waiting + `) w) n JOIN pg_database ON datname = target \gexec
SELECT format('ALTER DATABASE %I OWNER TO %I', datname, rolname)
	FROM (` + waiting + `) w JOIN pg_db_role_setting ON setdatabase = w.oid AND setrole = 0, pg_roles
	WHERE '` + ownerSetting + `=' || rolname = ANY (setconfig) \gexec
SELECT unnest(ARRAY[
		format('ALTER DATABASE %I RENAME TO %I', datname, target), format('ALTER DATABASE %I ALLOW_CONNECTIONS true', target),
		format('ALTER DATABASE %I RESET ` + nameSetting + `', target), format('ALTER DATABASE %I RESET ` + rolesSetting + `', target),
		format('ALTER DATABASE %I RESET ` + ownerSetting + `', target)])
	FROM (` + waiting + `) w \gexec
`

// saveRoles sets :'roles' to the present state of the roles that are named in the JSON of :'named'.
const saveRoles = `SELECT coalesce(json_agg(r), '[]') AS roles FROM (SELECT rolname AS name, rolcanlogin AS login, rolconfig AS config FROM pg_roles
	WHERE rolname IN (SELECT name FROM json_to_recordset(:'named') AS (name text))) r \gset
`

// savedRoles is a table of the roles in :'named' that still exist.
const savedRoles = `json_to_recordset(:'named') AS s (name text, login boolean, config text[]) JOIN pg_roles ON rolname = name`

// restoreRoles gives the roles what they had when the waiting databases were set aside. Like inherit, it writes the catalog's rows.
const restoreRoles = `SELECT coalesce(min(substr(setting, length('` + rolesSetting + `=') + 1)), '[]') AS named
	FROM (` + waiting + `) w JOIN pg_db_role_setting ON setdatabase = w.oid AND setrole = 0, unnest(setconfig) setting
	WHERE strpos(setting, '` + rolesSetting + `=') = 1 \gset
` + saveRoles + `DELETE FROM pg_db_role_setting WHERE setdatabase = 0 AND setrole IN (SELECT oid FROM ` + savedRoles + `);
INSERT INTO pg_db_role_setting (setdatabase, setrole, setconfig) SELECT 0, oid, config FROM ` + savedRoles + ` WHERE config IS NOT NULL;
SELECT format('ALTER ROLE %I %s', name, CASE WHEN login THEN 'LOGIN' ELSE 'NOLOGIN' END) FROM ` + savedRoles + ` WHERE login <> rolcanlogin \gexec
`

// saveMemberships sets :'had' to the roles whose member the apps are.
const saveMemberships = `SELECT ARRAY(SELECT roleid FROM pg_auth_members WHERE pg_get_userbyid(member) = :'steppe_user') AS had \gset
`

// revokeSuperusers ends the apps' new memberships through which they could become a superuser, or act as the server.
const revokeSuperusers = `SELECT format('REVOKE %s FROM %s %s CASCADE', roleid::regrole, member::regrole,
		CASE WHEN :SERVER_VERSION_NUM >= 160000 THEN 'GRANTED BY ' || grantor::regrole END)
	FROM pg_auth_members WHERE pg_get_userbyid(member) = :'steppe_user' AND roleid <> ALL (:'had') AND EXISTS (SELECT FROM pg_roles r
		WHERE (rolsuper OR rolname IN ('pg_execute_server_program', 'pg_read_server_files', 'pg_write_server_files')) AND pg_has_role(roleid, r.oid, 'MEMBER'))
\gexec
`

// inherit gives the database :'new' the settings and privileges of :'old', for a dump that has none. It copies the catalog's rows,
// because the values of settings come from the apps, and lists among them cannot be quoted.
const inherit = `INSERT INTO pg_db_role_setting (setdatabase, setrole, setconfig)
	SELECT n.oid, setrole, setconfig FROM pg_db_role_setting, pg_database o, pg_database n
	WHERE o.oid = setdatabase AND o.datname = :'old' AND n.datname = :'new' AND setrole <> 0;
UPDATE pg_db_role_setting s SET setconfig = s.setconfig || f.setconfig FROM pg_db_role_setting f, pg_database o, pg_database n
	WHERE (o.datname, n.datname, f.setdatabase, s.setdatabase, f.setrole, s.setrole) = (:'old', :'new', o.oid, n.oid, 0, 0);
SELECT format('REVOKE ALL ON DATABASE %I FROM PUBLIC', :'new') FROM pg_database WHERE datname = :'old' AND datacl IS NOT NULL \gexec
SELECT format('GRANT %s ON DATABASE %I TO %s %s', privilege_type, :'new', CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
		CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END)
	FROM pg_database, aclexplode(datacl) WHERE datname = :'old' \gexec
`

func setVariable(name, value string) string {
	return fmt.Sprintf("SELECT %s AS %s \\gset\n", literal(value), identifier(name))
}

const swapAttempts = 4

// stillInUse is PostgreSQL's refusal to rename a database that has sessions.
const stillInUse errtext.Phrase = "is being accessed by other users"

func (k renaming) swap(ctx context.Context, r *restore) error {
	source, before := r.Earlier, restoreRoles
	if source == "" {
		source, before = r.scratchPrefix(), beforeSwap(r)
	}
	aside := earlierPrefix + time.Unix(0, r.op.CreateTime).UTC().Format("20060102_150405") + "_" + r.tag() + "_"
	variables := setVariable("prefix", source) + setVariable("aside", aside)
	pending, err := r.sql(ctx, "%sSELECT coalesce(d.oid, 0) FROM (%s) w LEFT JOIN pg_database d ON d.datname = target", variables, waiting)
	if err != nil {
		return err
	}
	if len(pending) == 0 { // an earlier call has committed
		return k.checkSwapped(ctx, r, aside)
	}

	// A rename keeps new sessions out, and waits a while for the others. These can only be ended from outside its transaction.
	// On a busy machine, the session that does so may come too late for the first attempt.
	renaming, stop := context.WithCancel(ctx)
	var ending sync.WaitGroup
	defer ending.Wait()
	defer stop()
	ending.Go(func() {
		const end = `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datid = ANY (%s::oid[])
			AND EXISTS (SELECT FROM pg_locks WHERE classid = 'pg_database'::regclass AND objid = datid AND mode = 'AccessExclusiveLock') \watch 0.02`
		for ; renaming.Err() == nil; wake.Sleep(renaming, 20*time.Millisecond) {
			_, _ = r.sql(renaming, "\\o /dev/null\n"+end, literal("{"+strings.Join(pending, ",")+"}")) // if this keeps failing, so does the rename
		}
	})
	for range swapAttempts {
		err = r.run(ctx, command{
			script: postgresLogin + `cd "$data"; ` + psql + ` -o /dev/null`,
			in:     remoteexec.Text(variables + "BEGIN;\n" + before + exchange + "COMMIT;\n"),
		})
		if !stillInUse.In(err) {
			break
		}
	}
	if errors.As(r.ifDisconnected(err), new(*remoteexec.ExitError)) {
		return fmt.Errorf("the data could not be put in place, and nothing was changed: %w", err)
	}
	return r.ifDisconnected(err)
}

// checkSwapped tells a swap that has happened from a load that is lost, as with the data of a node.
func (renaming) checkSwapped(ctx context.Context, r *restore, aside string) error {
	found, err := r.sql(ctx, `SELECT datname FROM pg_database WHERE strpos(datname, %s) = 1`, literal(aside))
	if err == nil && len(found) == 0 {
		return errors.New("the server no longer has the data that was to take the place of the present one: run the command again")
	}
	return err
}

// beforeSwap returns the statements that open the loaded databases, and give them and the roles their settings.
func beforeSwap(r *restore) string {
	var b strings.Builder
	named := seq.Map(r.Plan.Roles, func(role dumpfile.Role) string { return "json_build_object('name', " + literal(role.Name) + ")" })
	fmt.Fprintf(&b, "SELECT to_json(ARRAY[%s]::json[]) AS named \\gset\n%s", strings.Join(named, ", "), saveRoles)
	for _, d := range r.Plan.Databases {
		if d.Name == "" {
			continue
		}
		fmt.Fprintf(&b, "ALTER DATABASE %s CONNECTION LIMIT -1;\n", r.scratch(d))
		if !d.Described {
			b.WriteString(setVariable("old", d.Name) + setVariable("new", r.scratch(d)) + inherit)
		}
	}
	if len(r.Schemas) > 0 {
		fmt.Fprintf(&b, "ALTER DATABASE %s SET search_path = %s, \"$user\", public;\n",
			r.scratch(r.Plan.Databases[0]), strings.Join(seq.Map(r.Schemas, identifier), ", "))
	}
	b.WriteString("\\i " + workName + "/names.sql\n" + saveMemberships + "\\i " + workName + "/shared.sql\n")
	for _, role := range r.Plan.Roles {
		b.WriteString(grantsTo(r.Plan.User, role))
	}
	if r.Plan.Foreign && r.Plan.User != "postgres" {
		b.WriteString(revokeSuperusers)
	}
	return b.String()
}

// grantsTo lets the apps use what another role owns, and manage a role that the dump only names, as if they had created it.
func grantsTo(user string, role dumpfile.Role) string {
	grant := "GRANT " + identifier(role.Name) + " TO " + identifier(user)
	switch {
	case role.Shared: // two roles cannot be members of each other
		return fmt.Sprintf("SELECT %s WHERE NOT pg_has_role(%s, %s, 'MEMBER') \\gexec\n",
			literal(grant+" WITH ADMIN OPTION"), literal(role.Name), literal(user))
	case role.Bare && user != "postgres": // before version 16, they may manage every role
		return "SELECT " + literal(grant+" WITH ADMIN TRUE, INHERIT FALSE, SET FALSE") + " WHERE :SERVER_VERSION_NUM >= 160000 \\gexec\n"
	}
	return ""
}

// earlier sorts by the transaction that has set the databases aside, since two restores may begin within a second.
func (renaming) earlier(ctx context.Context, r *restore) ([]string, error) {
	return r.sql(ctx, `SELECT substring(datname FROM '^(%s[0-9]{8}_[0-9]{6}_[0-9a-f]{8}_)[0-9]+$') AS name FROM pg_database
		WHERE datname ~ '^%[1]s[0-9]{8}_[0-9]{6}_[0-9a-f]{8}_[0-9]+$' GROUP BY 1 ORDER BY min(left(datname, %[2]d)), max(age(xmin)) DESC`,
		earlierPrefix, len(earlierPrefix+"20060102_150405"))
}

func (renaming) remove(ctx context.Context, r *restore, name string) error {
	return r.dropDatabases(ctx, name)
}

func (renaming) where(_ *restore, name string) string {
	return "the closed databases " + name + "* of the same server"
}

func (renaming) kept() string { return "until you discard it" }
