package dumpfile

// quoting follows the strings, quoted names and comments in MariaDB's SQL, so that a line within one is not taken for a statement.
type quoting struct {
	// closer is the byte that ends the present string, name or comment, or 0.
	closer  byte
	escaped bool
	last    [2]byte // the two bytes before
}

// scan reads on through a piece of the text.
func (q *quoting) scan(text []byte) {
	for _, b := range text {
		switch q.closer {
		case 0:
			q.open(b)
		case '\'', '"':
			if !q.escaped && b == q.closer {
				q.closer = 0
			}
			q.escaped = !q.escaped && b == '\\'
			continue
		case '/':
			if b == '/' && q.last[0] == '*' {
				q.closer, b = 0, ' '
			}
		case b:
			q.closer = 0
		}
		q.last = [2]byte{b, q.last[0]}
	}
}

func (q *quoting) open(b byte) {
	switch {
	case q.last == [2]byte{'*', '/'} && b != '!' && b != 'M': // those two are executed
		q.closer = '/'
	case b == '\'' || b == '"' || b == '`':
		q.closer = b
	case b == '#' || q.last == [2]byte{'-', '-'} && b <= ' ' && b != '\n':
		q.closer = '\n'
	}
}
