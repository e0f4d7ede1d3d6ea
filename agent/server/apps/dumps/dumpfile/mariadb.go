package dumpfile

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
)

// MariaDB rewrites the SQL of mariadb-dump or mysqldump. These write each row, and each statement about a database, on one line.
type MariaDB struct {
	// User and Database are those of the apps. The first database of the dump gets that name.
	User, Database string
	// Accounts has the server's accounts as user@host. What another account has defined goes to User, and so does everything in a
	// database of another name.
	Accounts map[string]bool

	// Databases are those of the dump, by their names in it. Definers are the accounts that were replaced, and Added those that it creates.
	Databases, Definers, Added []string
	// System is set if the dump has the server's own tables, which are left out.
	System bool
	// Source is the name that the apps' database has in the dump, if that tells. Unsure has the first lines that may still use it.
	Source string
	Unsure []int

	complete, skipping, inRoutine bool
	replaced                      map[string]bool
	number                        int    // of the present line
	before                        []byte // the end of the line before it
}

const mariaName = "(`(?:[^`]|``)+`|'[^']*'|[\\w$]+)"

var (
	mariaDatabase = lazy.Regexp(`(?i)^\s*(?:/\*!\d+ )?(USE|(?:CREATE|DROP|ALTER) (?:DATABASE|SCHEMA))\b\s*` +
		`(?:(?:/\*!\d+ )?IF (?:NOT )?EXISTS(?: ?\*/)? )?` + mariaName)
	mariaHeader  = lazy.Regexp(`^-- Host: .*Database: (.+)`)
	mariaDefiner = lazy.Regexp(`DEFINER ?= ?` + mariaName + `@` + mariaName)
	mariaAccount = lazy.Regexp(`^CREATE (?:OR REPLACE )?USER (?:IF NOT EXISTS )?` + mariaName + `@` + mariaName)
	// mariaNeedless matches what a dump says about replication, which would reach beyond the data, and its locks, under which a
	// column's default cannot use a sequence.
	mariaNeedless = lazy.Regexp(`^(SET @@GLOBAL\.GTID_PURGED=|SET GLOBAL gtid_slave_pos|CHANGE MASTER |(START|STOP) (ALL )?SLAVE|LOCK TABLES .*;)`)
)

func mariaUnquote(name []byte) string {
	if name[0] == '`' || name[0] == '\'' {
		return strings.ReplaceAll(string(name[1:len(name)-1]), "``", "`")
	}
	return string(name)
}

// Rewrite copies a whole dump from in to out.
func (m *MariaDB) Rewrite(out io.Writer, in *bufio.Reader) error {
	m.replaced = map[string]bool{}
	var quotes quoting
	for begins, kept := true, true; ; {
		text, err := piece(in)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		ends := endsLine(text)
		// With NO_BACKSLASH_ESCAPES, a routine's string may seem to go on.
		within := quotes.closer != 0 && !(begins && m.inRoutine && string(text) == "DELIMITER ;\n")
		if !within {
			quotes.closer = 0
		}
		quotes.scan(text)
		if begins {
			m.number++
		}
		if begins && !within {
			if text, err = m.line(text); err != nil {
				return err
			}
			kept = text != nil
		}
		if !kept && ends {
			text = []byte("\n") // errors then name the dump's own lines
		} else if !kept {
			text = nil
		}
		if _, err := out.Write(text); err != nil {
			return err
		}
		begins = ends
	}
	m.Definers = slices.Sorted(maps.Keys(m.replaced))
	if !m.complete {
		return refuse(`the file is not a complete dump, or was made with --compact or --skip-comments: it lacks the last line "-- Dump completed". `+
			"If you know that it is whole, add that line. Otherwise: %s", programs["mariadb"].command)
	}
	return nil
}

// line returns the beginning of a line as it is to be loaded, or nil to leave the line out.
func (m *MariaDB) line(text []byte) ([]byte, error) {
	begins := func(prefix string) bool { return bytes.HasPrefix(text, []byte(prefix)) }
	switch {
	case !m.inRoutine && mariaNeedless().Match(text):
		return nil, nil
	case !m.inRoutine && (begins("(") || begins("INSERT ") || begins("REPLACE ")): // rows stay as they are
	case begins("-- MariaDB dump"), begins("-- MySQL dump"):
		m.complete = false
	case begins("-- Dump completed"):
		m.complete = true
	case begins("--"):
		if header := mariaHeader().FindSubmatch(text); header != nil && m.Source == "" {
			m.Source = string(bytes.TrimSpace(header[1]))
		}
	case begins("DELIMITER "):
		m.inRoutine = string(bytes.TrimSpace(text)) != "DELIMITER ;"
	default:
		if at := mariaDatabase().FindSubmatchIndex(text); at != nil && (!m.inRoutine || begins("ALTER DATABASE `")) {
			return m.database(text, strings.ToUpper(string(text[at[2]:at[3]])), at[4], at[5])
		}
		if account := mariaAccount().FindSubmatch(text); account != nil {
			m.add(mariaUnquote(account[1]), mariaUnquote(account[2]))
		}
		if bytes.Contains(text, []byte("DEFINER")) && (begins("/*!") || begins("CREATE ")) {
			text = m.definer(text)
		}
		if m.IsRenamed() && !m.skipping {
			text = m.qualifiers(text)
		}
	}
	if m.skipping && !begins("/*!40101 SET") && !begins("/*!40014 SET") && !begins("/*!40103 SET") {
		return nil, nil
	}
	return text, nil
}

// add notes an account that the dump creates. The load removes further ones of root and the apps, which would have an old password.
func (m *MariaDB) add(user, host string) {
	if account := user + "@" + host; user != "root" && user != m.User && !m.Accounts[account] && len(m.Accounts) < maxNames {
		m.Accounts[account], m.Added = true, append(m.Added, account)
	}
}

func (m *MariaDB) definer(text []byte) []byte {
	at := mariaDefiner().FindSubmatchIndex(text)
	if at == nil {
		return text
	}
	account := mariaUnquote(text[at[2]:at[3]]) + "@" + mariaUnquote(text[at[4]:at[5]])
	if m.Accounts[account] && !m.IsRenamed() {
		return text
	}
	if len(m.replaced) < maxNames {
		m.replaced[account] = true
	}
	return slices.Concat(text[:at[2]], []byte("`"+m.User+"`@`%`"), text[at[1]:])
}

// database rewrites a statement that has the name of a database between from and to.
func (m *MariaDB) database(text []byte, verb string, from, to int) ([]byte, error) {
	name := mariaUnquote(text[from:to])
	if strings.HasPrefix(verb, "ALTER") {
		if text[from] != '`' && slices.Contains([]string{"CHARACTER", "CHARSET", "DEFAULT", "COLLATE"}, strings.ToUpper(name)) {
			return text, nil // it means the present database
		}
	}
	m.skipping = slices.Contains([]string{"mysql", "sys", "performance_schema", "information_schema"}, name)
	if m.skipping {
		m.System = true
		return nil, nil
	}
	if !slices.Contains(m.Databases, name) {
		m.Databases = append(m.Databases, name)
		m.Source = m.Databases[0]
	}
	switch {
	case len(m.Databases) > maxNames:
		return nil, errTooManyNames
	case len(m.Databases) > 1 && m.Databases[0] != m.Database:
		return nil, refuse("the dump has the databases %.64q and %.64q, and apps use only one. Dump that one: %s",
			m.Databases[0], name, programs["mariadb"].command)
	case name != m.Databases[0]:
		return text, nil
	}
	rewritten := slices.Concat(text[:from], []byte("`"+m.Database+"`"), text[to:])
	if strings.HasPrefix(verb, "CREATE") { // it exists, with another character set
		return append([]byte("DROP DATABASE IF EXISTS `"+m.Database+"`; "), rewritten...), nil
	}
	return rewritten, nil
}
