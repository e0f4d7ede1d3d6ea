package dumps

import (
	"context"

	"github.com/steppe-project/steppe/agent/server/apps/dumps/dumpfile"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/apps"
)

// The apps of a database that version 0.3 made log in as the superuser. An upgrade gives them the login of a new database.

// loginObstacles is a query for what keeps the apps from becoming the role app in the database app. The rules are copied as they are.
const loginObstacles = `SELECT 'it has a role of that name: rename that' FROM pg_roles WHERE rolname = 'app';
SELECT 'it has a database of that name: rename that' FROM pg_database WHERE datname = 'app';
SELECT 'its pg_hba.conf would not admit them: add a rule' WHERE NOT EXISTS (SELECT FROM pg_hba_file_rules
	WHERE type IN ('host', 'hostnossl') AND database && '{all,app}' AND user_name && '{all,app}'
	AND address NOT IN ('127.0.0.1', '::1') AND auth_method <> 'reject')`

// planLogin returns the warnings of an upgrade of the restore's database that changes the apps' login, or refuses it.
func (r *restore) planLogin(ctx context.Context, snap *state.Snapshot) ([]string, error) {
	if r.job.Meta[apps.MetaOwner] != "" {
		return nil, nil
	}
	// A leader of the previous release would leave the data in the database postgres, and lead the apps to an empty one.
	if err := fsm.RequireNewest(snap); err != nil {
		return nil, err
	}
	obstacles, err := r.sql(ctx, loginObstacles)
	if err != nil {
		return nil, err
	}
	if len(obstacles) > 0 {
		return nil, conflict("the apps of %s are to log in as app, to the database app, but %s. See steppe db shell -admin %s",
			r.job.ID, obstacles[0], r.here())
	}
	return []string{"The apps stop being the superuser: they log in as app, which gets what postgres owns, and the database postgres becomes app. " +
		"Forced row-level security then limits them, and event triggers are disabled. The superuser gets a new password."}, nil
}

// successorRewriter returns the rewriter of the old server's dump.
func (u *upgrade) successorRewriter() *dumpfile.Postgres {
	p := u.rewriter()
	p.Succeeds = true
	if former, _ := apps.LoginOf(u.old.job); former != p.User {
		p.Former = former
	}
	return p
}
