package routing

import (
	"strconv"
	"strings"
)

// reading is a set of quirks in how a backend interprets a path. With none, the path is split at its slashes and each segment is decoded once.
type reading uint8

const (
	decodesTwice    reading = 1 << iota
	splitsEncoded           // treats %2F as a slash
	splitsBackslash         // treats a backslash as a slash, as on Windows
	cutsParameters          // strips parameters such as ;jsessionid=1, as Java servers do
	mergesSlashes           // merges repeated slashes and drops "." segments
)

// possibleReadings returns the backend quirks that could change the meaning of a path.
func possibleReadings(path string) reading {
	if !strings.ContainsAny(path, `%;\`) && !strings.Contains(path, "//") {
		return 0
	}
	possible := mergesSlashes
	decoded := unescape(unescape(path))
	if strings.Contains(path, "%25") {
		possible |= decodesTwice
	}
	if strings.Contains(decoded, ";") {
		possible |= cutsParameters
	}
	if strings.Count(decoded, "/") > strings.Count(path, "/") {
		possible |= splitsEncoded
	}
	if strings.Contains(decoded, `\`) {
		possible |= splitsBackslash
	}
	return possible
}

// separatorInParameter reports whether a disguised path separator follows a semicolon. Where such a parameter ends depends on
// the order in which a backend normalizes the path.
func separatorInParameter(path string) bool {
	for segment := range strings.SplitSeq(path, "/") {
		if _, parameter, _ := strings.Cut(unescape(unescape(segment)), ";"); strings.ContainsAny(parameter, `/\`) {
			return true
		}
	}
	return false
}

// segments appends the decoded segments of a path.
func (r reading) segments(list []string, path string) []string {
	for segment := range strings.SplitSeq(path[1:], "/") {
		segment = unescape(segment)
		if r&decodesTwice != 0 {
			segment = unescape(segment)
		}
		for more := true; more; {
			part := segment
			end := strings.IndexAny(segment, r.separators())
			more = end >= 0
			if more {
				part, segment = segment[:end], segment[end+1:]
			}
			list = r.add(list, part)
		}
	}
	return list
}

func (r reading) separators() string {
	switch r & (splitsEncoded | splitsBackslash) {
	case 0:
		return ""
	case splitsEncoded:
		return "/"
	case splitsBackslash:
		return `\`
	}
	return `/\`
}

func (r reading) add(list []string, segment string) []string {
	if r&cutsParameters != 0 {
		segment, _, _ = strings.Cut(segment, ";")
	}
	if r&mergesSlashes == 0 {
		return append(list, segment)
	}
	if segment == "." {
		segment = ""
	}
	if last := len(list) - 1; last >= 0 && list[last] == "" {
		list = list[:last]
	}
	return append(list, segment)
}

// unescape decodes percent-encoding, and leaves invalid escapes unchanged.
func unescape(text string) string {
	if !strings.Contains(text, "%") {
		return text
	}
	out := make([]byte, 0, len(text))
	for i := 0; i < len(text); i++ {
		c := text[i]
		if c == '%' && i+2 < len(text) && isHex(text[i+1]) && isHex(text[i+2]) {
			code, _ := strconv.ParseUint(text[i+1:i+3], 16, 8)
			c = byte(code)
			i += 2
		}
		out = append(out, c)
	}
	return string(out)
}

func isHex(c byte) bool { return strings.IndexByte("0123456789abcdefABCDEF", c) >= 0 }

// removeDots resolves the segments "." and "..", also in percent-encoding, as RFC 3986 describes.
func removeDots(path string) string {
	if !strings.Contains(path, "/.") && !strings.Contains(path, "/%2") {
		return path
	}
	var kept []string
	endsInDots := false
	for segment := range strings.SplitSeq(path[1:], "/") {
		endsInDots = true
		switch unescape(segment) {
		case ".":
		case "..":
			kept = kept[:max(0, len(kept)-1)]
		default:
			kept = append(kept, segment)
			endsInDots = false
		}
	}
	if endsInDots {
		kept = append(kept, "")
	}
	return "/" + strings.Join(kept, "/")
}

// skipSegments returns what follows the first segments of a path.
func skipSegments(path string, count int) string {
	for range count {
		next := strings.IndexByte(path[1:], '/')
		if next < 0 {
			return ""
		}
		path = path[1+next:]
	}
	return path
}

// fold lowercases the segments and drops a trailing slash, in place.
func fold(segments []string) []string {
	for i, segment := range segments {
		segments[i] = strings.ToLower(strings.ToUpper(segment)) // upper case first, to fold letters such as the dotless i
	}
	if last := len(segments) - 1; last >= 0 && segments[last] == "" {
		return segments[:last]
	}
	return segments
}
