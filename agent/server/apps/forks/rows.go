package forks

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

// countRows prints the tables of the database $1 as rowCounts. Counting a table of more than 256 MB would take long, and one
// transaction cannot lock any number of tables. The others were just restored, so counting hardly warms the cache for the migration.
const countRows = postgres.Login + `sql -d "$1" <<'END'
SELECT coalesce(json_object_agg(name, CASE WHEN size = 0 THEN 0 WHEN size > 256 << 20 OR place > 2000 THEN -1 ELSE
  substring(query_to_xml('SELECT count(*) AS n FROM ONLY ' || name, false, true, '')::text FROM '<n>([0-9]+)')::bigint END), '{}')
FROM (SELECT c.oid::regclass::text AS name, pg_relation_size(c.oid) AS size, row_number() OVER (ORDER BY c.oid) AS place
  FROM pg_class c JOIN pg_namespace s ON s.oid = c.relnamespace
  WHERE c.relkind = 'r' AND c.relpersistence <> 't' AND s.nspname NOT IN ('pg_catalog', 'information_schema')) tables
END`

// rowCounts has the rows of a database's tables by their names, or -1 for those that are not counted.
type rowCounts map[string]int64

// countAll returns the counts of the fork's PostgreSQL databases by their names. One whose rows cannot be counted has nil.
func (h *Handlers) countAll(ctx context.Context, run *operations.Run, p *plan) map[string]rowCounts {
	all := map[string]rowCounts{}
	for _, name := range p.Databases {
		a := run.Snapshot().DatabaseServer(p.Fork.Namespace, name)
		if a == nil || !apps.IsPostgres(a.Job) {
			continue
		}
		var out bytes.Buffer
		var counts rowCounts
		_, database := apps.LoginOf(a.Job)
		command := remoteexec.Command{Task: apps.MainTask(a.Job.TaskGroups[0]).Name, Args: remoteexec.Shell(countRows, database), Out: &out}
		if remoteexec.Run(ctx, h.Node(a.NodeID), a, command) != nil || json.Unmarshal(out.Bytes(), &counts) != nil {
			counts = nil
		}
		all[name] = counts
	}
	return all
}

// lostRows describes in sentences what a migration has taken from a database.
func lostRows(database string, before, after rowCounts) (lines []string) {
	if before == nil || after == nil {
		return []string{fmt.Sprintf("Warning: the rows of %s could not be compared.", database)}
	}
	var uncounted []string
	for _, table := range seq.SortedKeys(before) {
		switch now, exists := after[table]; {
		case !exists && before[table] != 0:
			lines = append(lines, fmt.Sprintf("Warning: it dropped or renamed the table %s of %s, which had rows.", table, database))
		case now == 0 && before[table] < 0:
			lines = append(lines, fmt.Sprintf("Warning: it emptied the table %s of %s.", table, database))
		case now >= 0 && now < before[table]:
			lines = append(lines, fmt.Sprintf("Warning: the table %s of %s went from %d rows to %d.", table, database, before[table], now))
		case before[table] < 0 || before[table] > 0 && now < 0:
			uncounted = append(uncounted, table)
		}
	}
	lines = seq.Abridge(lines, maxReported)
	if len(uncounted) > 0 {
		lines = append(lines, fmt.Sprintf("These tables of %s are too large or too many to be checked for lost rows: %s.",
			database, strings.Join(seq.Abridge(uncounted, 5), ", ")))
	}
	return lines
}
