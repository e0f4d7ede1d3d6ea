package forks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

// surveys has a script for each engine. It defines survey, which prints each table of the database $1 as a line of JSON. Counting a
// table of more than 256 MB would take long. The others were just restored, so counting hardly warms the cache for the migration.
var surveys = map[string]string{
	"postgres": postgres.Login() + `kept=$PGDATA/steppe-survey
survey() { sql -d "$1" <<'END'
SELECT format('SELECT json_build_object(''ID'', %L, ''Name'', %L, ''File'', %L, ''Rows'', %s, ''Columns'', array_to_json(ARRAY[%s]::json[])) %s',
  c.oid, c.oid::regclass, c.relfilenode, CASE WHEN small THEN 'count(*)' ELSE '-1' END,
  (SELECT string_agg(format('json_build_object(''ID'', %L, ''Name'', %L, ''Values'', %s)', attnum, attname,
      CASE WHEN small THEN format('count(t.%I)', attname) ELSE '-1' END), ',' ORDER BY attnum)
    FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped),
  CASE WHEN small THEN format('FROM ONLY %s t', c.oid::regclass) END)
FROM pg_class c JOIN pg_namespace s ON s.oid = c.relnamespace, LATERAL (SELECT pg_relation_size(c.oid) <= 256 << 20 AS small) size
WHERE c.relkind = 'r' AND c.relpersistence <> 't' AND s.nspname NOT IN ('pg_catalog', 'information_schema') ORDER BY 1 \gexec
END
}
`,
	"mariadb": `set -e
export MYSQL_PWD="$MARIADB_ROOT_PASSWORD"
kept=/var/lib/mysql/steppe-survey
sql() { mariadb -u root --default-character-set=utf8mb4 --init-command="SET sql_mode = 'ANSI_QUOTES', sql_select_limit = ~0" --binary-mode -Nr "$1"; }
survey() { queries=$(sql "$1" <<'END'
SET group_concat_max_len = 16 << 20;
SELECT CONCAT('SELECT JSON_OBJECT(''ID'', ', QUOTE(name), ', ''Name'', ', QUOTE(name), ', ''File'', ', QUOTE(made), ', ''Rows'', ', IF(small, 'COUNT(*)', '-1'),
  ', ''Columns'', JSON_ARRAY(', GROUP_CONCAT('JSON_OBJECT(''ID'', ', QUOTE(LOWER(column_name)), ', ''Name'', ', QUOTE(column_name), ', ''Values'', ',
    IF(small, REPLACE('COUNT(?), ''Sum'', SUM(CRC32(?))', '?', CONCAT('"', REPLACE(column_name, '"', '""'), '"')), '-1'), ')' ORDER BY ordinal_position),
  '))', IF(small, CONCAT(' FROM "', REPLACE(name, '"', '""'), '"'), ''), ';')
FROM (SELECT table_name AS name, COALESCE(create_time, '') AS made, COALESCE(data_length, 0) <= 256 << 20 AS small FROM information_schema.tables
  WHERE table_schema = DATABASE() AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')) t
JOIN information_schema.columns ON table_schema = DATABASE() AND BINARY table_name = BINARY name GROUP BY BINARY name;
END
); printf '%s\n' "$queries" | sql "$1"; }
`,
}

// These end a script of surveys. The first survey stays in the fork's volume, where the next leader finds it too.
const (
	surveyBefore = `survey "$1" >"$kept.new"; mv "$kept.new" "$kept"`
	surveyKept   = `cat "$kept"`
	surveyNow    = `survey "$1"`

	maxSurveyBytes = 16 << 20
)

// table is a line of a survey. Its counts are -1 if it is too large. In PostgreSQL, an ID outlasts a renaming. In MariaDB it is the
// name, so columns have a checksum by which they are known again.
type table struct {
	ID, Name string
	// File changes when the table is truncated or written anew.
	File    string
	Rows    int64
	Columns []column
}

type column struct {
	ID, Name string
	// Values counts those that are not null.
	Values int64
	Sum    json.Number
}

// surveyAll runs a script in the fork's SQL databases, and returns the tables by the databases' names. One that fails has nil.
// The error is set if one has failed because it is away.
func (h *Handlers) surveyAll(ctx context.Context, run *operations.Run, p *plan, script string) (all map[string][]table, away error) {
	all = map[string][]table{}
	for _, name := range p.Databases {
		job, a := run.Snapshot().Job(p.Fork.Namespace, name), run.Snapshot().DatabaseServer(p.Fork.Namespace, name)
		if job != nil && surveys[job.Meta[apps.MetaDatabase]] == "" {
			continue
		}
		all[name] = nil
		if a == nil {
			away = operations.Wait("waiting for %s to start", name)
			continue
		}
		out := remoteexec.Output{Limit: maxSurveyBytes}
		_, database := apps.LoginOf(a.Job)
		args := remoteexec.Shell(surveys[a.Job.Meta[apps.MetaDatabase]]+script, database)
		err := remoteexec.Run(ctx, h.Node(a.NodeID), a, remoteexec.Command{Task: apps.MainTask(a.Job.TaskGroups[0]).Name, Args: args, Out: &out})
		if err == nil {
			all[name] = readSurvey(string(out.Bytes))
		} else if retry.Transient(err) {
			away = err
		}
	}
	return all, away
}

// readSurvey returns nil if the text is none.
func readSurvey(text string) []table {
	tables := []table{}
	for line := range strings.Lines(text) {
		var t table
		if json.Unmarshal([]byte(line), &t) != nil {
			return nil
		}
		tables = append(tables, t)
	}
	return tables
}

// judgeData says what has happened to the data since the migration began, and fails if some is lost and nobody has accepted that.
func (h *Handlers) judgeData(ctx context.Context, run *operations.Run, p *plan) error {
	// The new code may have brought a database down, so one that is away now counts as not compared.
	before, _ := h.surveyAll(ctx, run, p, surveyKept)
	after, _ := h.surveyAll(ctx, run, p, surveyNow)
	var c changes
	for _, name := range seq.SortedKeys(after) {
		c.compare(name, before[name], after[name])
	}
	lines := slices.Concat(seq.Abridge(c.lost, 5*maxReported), seq.Abridge(c.notes, maxReported))
	if len(c.uncounted) > 0 {
		lines = append(lines, "These tables are too large to be checked for deleted rows: "+strings.Join(seq.Abridge(c.uncounted, 5), ", ")+".")
	}
	if err := run.SayAll(ctx, lines...); err != nil || len(c.lost) == 0 || p.AcceptLoss {
		return err
	}
	return errors.New("the deploy may lose data. " + strings.Join(seq.Abridge(c.lost, 3), " ") + " If that is meant, a person can go on with -accept-loss")
}

// changes describes what a deploy does to data. Only what is in lost stops it, because running apps delete rows too.
type changes struct{ lost, notes, uncounted []string }

func (c *changes) lose(format string, args ...any) {
	c.lost = append(c.lost, fmt.Sprintf(format, args...))
}

func (c *changes) note(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

func (c *changes) compare(database string, before, after []table) {
	if before == nil || after == nil {
		c.lose("The tables of %s could not be compared.", database)
		return
	}
	present := map[string]table{}
	for _, t := range after {
		present[t.ID] = t
	}
	var gone []table
	for _, old := range before {
		if now, stays := present[old.ID]; stays {
			c.compareTable(database, old, now)
		} else if old.Rows != 0 {
			gone = append(gone, old)
		}
		delete(present, old.ID)
	}
	added := seq.Map(seq.SortedKeys(present), func(id string) table { return present[id] })
	for _, old := range gone {
		i := slices.IndexFunc(added, func(t table) bool { return t.Rows == old.Rows && slices.ContainsFunc(t.Columns, old.has) })
		if i < 0 {
			c.lose("It %s the table %s of %s, which had %s.", old.dropped(len(added)), old.Name, database, amount(old.Rows, "row"))
			continue
		}
		c.compareTable(database, old, added[i])
		added = slices.Delete(added, i, i+1)
	}
}

func (c column) sameData(other column) bool {
	return c.Sum != "" && c.Sum == other.Sum && c.Values == other.Values
}

func (t table) has(c column) bool {
	return slices.ContainsFunc(t.Columns, func(own column) bool { return own.ID == c.ID && own.sameData(c) })
}

// dropped says what has become of the table, or of one of its columns, if some others are new. Without lasting IDs, a renaming goes
// unnoticed if the data has changed too, or has no checksum.
func (t table) dropped(added int) string {
	if t.ID == t.Name && added > 0 {
		return "dropped or renamed"
	}
	return "dropped"
}

func (t table) column(id string) int {
	return slices.IndexFunc(t.Columns, func(c column) bool { return c.ID == id })
}

func (c *changes) compareTable(database string, old, now table) {
	name, rewritten := old.Name+" of "+database, old.File != now.File
	if now.Name != old.Name {
		c.note("It renamed the table %s to %s.", name, now.Name)
	}
	switch {
	case old.Rows != 0 && now.Rows == 0 && rewritten:
		c.lose("It emptied the table %s, which had %s.", name, amount(old.Rows, "row"))
	case now.Rows >= 0 && now.Rows < old.Rows, old.Rows < 0 && now.Rows == 0:
		c.note("Warning: the table %s went from %s to %d.", name, amount(old.Rows, "row"), now.Rows)
	case old.Rows < 0 || old.Rows > 0 && now.Rows < 0:
		c.uncounted = append(c.uncounted, name)
	}
	added := seq.Select(now.Columns, func(col column) bool { return old.column(col.ID) < 0 })
	for _, col := range old.Columns {
		same, renamed := now.column(col.ID), slices.IndexFunc(added, col.sameData)
		switch {
		case col.Values == 0:
		case same < 0 && renamed >= 0:
			c.note("It renamed the column %s in %s to %s.", col.Name, name, added[renamed].Name)
			added = slices.Delete(added, renamed, renamed+1)
		case same < 0:
			c.lose("It %s the column %s in %s, which had %s.", old.dropped(len(added)), col.Name, name, amount(col.Values, "value"))
		case now.Columns[same].Values == 0 && now.Rows != 0 && rewritten:
			c.lose("It emptied the column %s in %s, which had %s.", col.Name, name, amount(col.Values, "value"))
		case now.Columns[same].Name != col.Name:
			c.note("It renamed the column %s in %s to %s.", col.Name, name, now.Columns[same].Name)
		}
	}
}

func amount(n int64, noun string) string {
	if n < 0 {
		return "an unknown number of " + noun + "s"
	}
	return english.Plural(int(n), noun, "")
}
