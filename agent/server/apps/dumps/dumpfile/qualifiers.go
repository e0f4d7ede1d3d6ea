package dumpfile

import (
	"bytes"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
)

// maxUnsure limits MariaDB.Unsure.
const maxUnsure = 10

var (
	// mariaQualified matches a string, or the first two parts of a name together with what follows them.
	mariaQualified = lazy.Regexp(`'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|` + "(`(?:[^`]|``)+`|[\\w$]+)(?:\\.(`(?:[^`]|``)+`|[\\w$]+)([.(]?))?")
	// mariaBeforeTable matches the end of a text that the name of a table, a sequence or a procedure follows.
	mariaBeforeTable = lazy.Regexp(`(?i)\b(FROM|JOIN|INTO|UPDATE|CALL|TABLE|TRUNCATE|REFERENCES|EXISTS|VALUE FOR|(NEXT|LAST|SET)VAL)[\s(]*$`)
)

// IsRenamed reports whether the apps' database has another name in the dump.
func (m *MariaDB) IsRenamed() bool { return m.Source != "" && m.Source != m.Database }

// qualifiers renames the database in a line of a definition or a grant. A name of two parts may also be a table and its column, so it changes
// only where no column can stand.
func (m *MariaDB) qualifiers(text []byte) []byte {
	const context = 40
	if bytes.HasPrefix(text, []byte("GRANT ")) { // in a pattern, an underscore may be escaped
		text = bytes.Replace(text, []byte(" `"+strings.ReplaceAll(m.Source, "_", `\_`)+"`."), []byte(" `"+m.Source+"`."), 1)
		return bytes.Replace(text, []byte(" `"+m.Source+"`."), []byte(" `"+m.Database+"`."), 1)
	}
	var out []byte
	done, unsure := 0, false
	for _, at := range mariaQualified().FindAllSubmatchIndex(text, -1) {
		if at[2] < 0 { // a routine may run the text of a string
			unsure = unsure || m.inRoutine && bytes.Contains(bytes.ReplaceAll(text[at[0]:at[1]], []byte("`"), nil), []byte(m.Source+"."))
			continue
		}
		if at[4] < 0 || mariaUnquote(text[at[2]:at[3]]) != m.Source {
			continue
		}
		if at[6] == at[7] && !mariaBeforeTable().Match(slices.Concat(m.before, text[max(0, at[2]-context):at[2]])) {
			unsure = unsure || m.inRoutine // the other definitions are checked when they are loaded
			continue
		}
		out, done = append(append(out, text[done:at[2]]...), "`"+m.Database+"`"...), at[3]
	}
	if unsure && len(m.Unsure) < maxUnsure {
		m.Unsure = append(m.Unsure, m.number)
	}
	if len(bytes.TrimSpace(text)) > 0 {
		m.before = append(m.before[:0], text[max(0, len(text)-context):]...)
	}
	return append(out, text[done:]...)
}
