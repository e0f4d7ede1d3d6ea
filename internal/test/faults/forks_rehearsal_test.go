package faults

import (
	"regexp"
	"strings"
)

func migration(sql string) string { return `psql "$$DATABASE_URL" -v ON_ERROR_STOP=1 -c '` + sql + `'` }

func (f *forked) rehearsals(shop string) {
	// An empty table would take this constraint.
	f.prints(false, "deploy -rehearse "+f.project(countOrders, migration("ALTER TABLE orders ADD UNIQUE (total)")),
		"production was not touched", "is duplicated")
	f.prints(true, "logs -namespace fork-rehearsal--shop -since 10m shop", "is duplicated")

	// From here on, the app refuses the host names of its forks.
	f.cli("env", "set", "-no-auto-rollback", "shop/web", "ALLOWED_HOST=shop.apps.test")
	releases := f.cli("releases", "-t", "{{len .}}", "shop")
	slow := migration("BEGIN; ALTER TABLE orders RENAME total TO amount; DELETE FROM orders WHERE amount = 1; SELECT pg_sleep(10); COMMIT")
	out := f.cli("deploy", "-rehearse-only", f.project("SELECT count(amount) FROM orders", slow))
	for _, want := range []string{
		`took 1\d\.\d s`, `locked the table public.orders of shop-db against reads and writes for (9\.[5-9]|1[01]\.\d) s`, "old code FAILS",
		"public.orders of shop-db went from 5 rows to 3", "renamed the column total in public.orders of shop-db to amount",
	} {
		if !regexp.MustCompile(want).MatchString(out) {
			f.t.Errorf("the rehearsal does not say %q:\n%s", want, out)
		}
	}
	drop := f.project("SELECT count(*) FROM orders", migration("ALTER TABLE orders DROP total"))
	f.prints(false, "deploy -rehearse "+drop, "dropped the column total in public.orders of shop-db, which had 5 values", "-accept-loss")
	f.prints(false, "deploy -rehearse-only -accept-loss -token "+f.agentToken()+" "+drop, "ask a person")
	f.prints(true, "deploy -rehearse-only -accept-loss "+drop, "dropped the column total", "The rehearsal has passed")
	f.prints(false, "deploy -rehearse "+f.project("crash later", "true"), "the new code has crashed")
	if now := f.cli("releases", "-t", "{{len .}}", "shop"); now != releases {
		f.t.Errorf("the app has %s releases after its rehearsals, want %s", now, releases)
	}
	f.answers(shop, "5")

	out = f.cli("deploy", "-rehearse", f.project("SELECT count(note) FROM orders", migration("ALTER TABLE orders ADD IF NOT EXISTS note text")+
		" && "+migration("BEGIN; UPDATE orders SET total = total; SELECT pg_sleep(1); COMMIT")))
	if !strings.Contains(out, "old code still answers") || !strings.Contains(out, "held the rows that it wrote in the table public.orders") {
		f.t.Errorf("the rehearsal says:\n%s", out)
	}
	f.answers(shop, "0")
}
