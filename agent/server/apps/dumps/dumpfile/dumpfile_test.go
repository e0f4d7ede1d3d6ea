package dumpfile

import (
	"bytes"
	"compress/gzip"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/steppe-project/steppe/model"
)

func zipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return b.String()
}

// outcome returns a result, or the text of a refusal.
func outcome(t *testing.T, result string, err error) string {
	t.Helper()
	if err == nil {
		return result
	}
	if model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("%v is no refusal", err)
	}
	return "refused: " + err.Error()
}

func TestOpen(t *testing.T) {
	many := strings.Repeat("ab\r\n", bufferBytes)
	for name, c := range map[string]struct{ engine, file, want string }{
		"gzip":          {"postgres", zipped("PGDMP\r\n"), "PGDMP\r\n"},
		"cut gzip":      {"postgres", zipped("PGDMP" + many)[:100], "not a complete dump"},
		"Windows":       {"mariadb", "\xef\xbb\xbf-- a\r\nb\r\r\n", "-- a\nb\r\n"},
		"long Windows":  {"mariadb", "-\r\n" + many, "-\n" + strings.Repeat("ab\n", bufferBytes)},
		"CRLF in a row": {"mariadb", "-- a\nb\r\n", "-- a\nb\r\n"},
		"UTF-16":        {"postgres", "\xff\xfe-\x00-\x00", "pg_dump --format=custom --file=FILE"},
		"zstd":          {"postgres", "\x28\xb5\x2f\xfd", "zstd -dc FILE |"},
		"zeros":         {"mariadb", strings.Repeat("\x00", 9000), "not a dump of MariaDB"},
		"empty":         {"valkey", "", "empty"},
		"other engine":  {"postgres", "/*M!999999\\- enable the sandbox mode */\n", "a dump of MariaDB, but the database is PostgreSQL"},
		"text":          {"valkey", "set a b\n", "valkey-cli --rdb"},
	} {
		var content []byte
		file, err := Open(iotest.HalfReader(strings.NewReader(c.file)), c.engine)
		if err == nil {
			content, err = io.ReadAll(file)
		}
		if got := outcome(t, string(content), err); got != c.want && (err == nil || !strings.Contains(got, c.want)) {
			t.Errorf("%s: got %.200q, want %.200q", name, got, c.want)
		}
	}
}

func TestMariaDB(t *testing.T) {
	const end = "-- Dump completed\n"
	const prose = "-- It's\nINSERT INTO `it's` VALUES (1/2, 'a\\'\\\\''\nUse butter\n', /* ' */ \"\nUSE mysql;\n\"); # it's\n"
	long := "INSERT INTO t VALUES ('" + strings.Repeat("USE `x`; ", bufferBytes) + "');\n"
	for name, c := range map[string]struct{ dump, want string }{
		"renamed":           {"USE `a``b`;\nALTER DATABASE `a``b` COLLATE c ;\n" + end, "USE `app`;\nALTER DATABASE `app` COLLATE c ;\n" + end},
		"unnamed":           {"/*!40100 ALTER DATABASE CHARACTER SET c */;\n" + end, "/*!40100 ALTER DATABASE CHARACTER SET c */;\n" + end},
		"system tables":     {"USE `app`;\nUSE `mysql`;\n" + long + "USE `queue`;\n" + end, "USE `app`;\n\n\nUSE `queue`;\n" + end},
		"rows":              {long + end, long + end},
		"definers":          {"CREATE DEFINER=`x`@`y` A\n" + end, "CREATE DEFINER=`app`@`%` A\n" + end},
		"known definer":     {"CREATE DEFINER=`root`@`localhost` B\n" + end, "CREATE DEFINER=`root`@`localhost` B\n" + end},
		"routine":           {"DELIMITER ;;\nuse index (a);;\nDELIMITER ;\n" + end, "DELIMITER ;;\nuse index (a);;\nDELIMITER ;\n" + end},
		"replication":       {"SET @@GLOBAL.GTID_PURGED='a';\n" + end, "\n" + end},
		"two servers":       {"SET @@GLOBAL.GTID_PURGED='a,\nb';\nDO 1;\n" + end, "\n\nDO 1;\n" + end},
		"lines of a string": {prose + end, prose + end},
		"no escapes":        {"DELIMITER ;;\nDO '\\';;\nDELIMITER ;\n" + end, "DELIMITER ;;\nDO '\\';;\nDELIMITER ;\n" + end},
		"locks":             {"LOCK TABLES `t` WRITE;\n" + end, "\n" + end},
		"comment":           {"/*\n Drop database if it exists\n*/\nUSE a;\n" + end, "/*\n Drop database if it exists\n*/\nUSE `app`;\n" + end},
		"foreign root":      {"USE a;\nCREATE DEFINER=`root`@`localhost` B\n" + end, "USE `app`;\nCREATE DEFINER=`app`@`%` B\n" + end},
		"two databases":     {"USE `a`;\nUSE `b`;\n" + end, `has the databases "a" and "b"`},
		"compact":           {"CREATE TABLE t (a int);\n", "--compact"},
		"second one cut":    {end + "-- MariaDB dump 10.19\n", "not a complete dump"},
	} {
		file, _ := Open(strings.NewReader(c.dump), "mariadb")
		var out strings.Builder
		err := (&MariaDB{User: "app", Database: "app", Accounts: map[string]bool{"root@localhost": true}}).Rewrite(&out, file.Reader)
		if got := outcome(t, out.String(), err); got != c.want && (err == nil || !strings.Contains(got, c.want)) {
			t.Errorf("%s: got %.200q, want %.200q", name, got, c.want)
		}
	}
}

func TestDefinitionsFollowTheirDatabase(t *testing.T) {
	const head, end = "-- Host: localhost    Database: shop\nDELIMITER ;;\n", "\nDELIMITER ;\n-- Dump completed\n"
	for line, want := range map[string]string{
		"INSERT INTO shop.audit VALUES (shop.f(), shop.t.c)": "INSERT INTO `app`.audit VALUES (`app`.f(), `app`.t.c)",
		"DEFAULT nextval(`shop`.`s`) COMMENT 'from shop'":    "DEFAULT nextval(`app`.`s`) COMMENT 'from shop'",
		"SELECT 1 FROM\n\n (shop.a JOIN myshop.b)":           "SELECT 1 FROM\n\n (`app`.a JOIN myshop.b)",
		"GRANT ALL ON `shop`.* TO `shop`@`%`":                "GRANT ALL ON `app`.* TO `shop`@`%`",
		"SELECT shop.id FROM shops shop":                     "SELECT shop.id FROM shops shop?",
		"EXECUTE IMMEDIATE 'DELETE FROM shop.t'":             "EXECUTE IMMEDIATE 'DELETE FROM shop.t'?",
	} {
		file, _ := Open(strings.NewReader(head+line+end), "mariadb")
		var out strings.Builder
		m := &MariaDB{User: "app", Database: "app"}
		err := m.Rewrite(&out, file.Reader)
		got := strings.TrimSuffix(strings.TrimPrefix(out.String(), head), end) + strings.Repeat("?", len(m.Unsure))
		if got != want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
}
