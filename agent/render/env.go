package render

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// EnvOf parses the output of a template with env = true. Its errors never quote the output, which may hold secrets.
func EnvOf(t *model.Template, text string) (map[string]string, error) {
	if !t.Envvars {
		return nil, nil
	}
	env := map[string]string{}
	text = strings.TrimPrefix(text, "\uFEFF") // strip the byte order mark that Windows editors add
	for rest := strings.TrimSpace(text); rest != ""; rest = strings.TrimSpace(rest) {
		if rest[0] == '#' {
			_, rest, _ = strings.Cut(rest, "\n")
			continue
		}
		name, after, assigns := strings.Cut(strings.TrimPrefix(rest, "export "), "=")
		value, after, err := envValue(after)
		if name = envName(name); !assigns || name == "" {
			err = errors.New("it is not NAME=value")
		} else if strings.Contains(value, "\x00") {
			err = errors.New("a value cannot hold a zero byte")
		}
		if err != nil {
			line := 1 + strings.Count(text[:strings.LastIndex(text, rest)], "\n")
			return nil, fmt.Errorf("env = true, line %d of the output: %w; toJSON quotes a value, also one of several lines", line, err)
		}
		env[name], rest = value, after
	}
	return env, nil
}

// envName parses the name of a variable, which may be quoted as in JSON. It returns "" for an invalid one.
func envName(text string) string {
	name := strings.Trim(text, " \t")
	forbidden := " \t\r\n\"'"
	if strings.HasPrefix(name, `"`) && json.Unmarshal([]byte(name), &name) == nil {
		forbidden = "=\x00"
	}
	if strings.ContainsAny(name, forbidden) {
		return ""
	}
	return name
}

// envValue parses one value of an env file. A value is quoted only if it starts with a quote, and only " #" begins a
// comment, so that an unquoted password stays whole.
func envValue(text string) (value, rest string, err error) {
	quoted := strings.TrimLeft(text, " \t")
	if quoted == "" || quoted[0] != '"' && quoted[0] != '\'' {
		value, rest, _ = strings.Cut(text, "\n")
		value, _, _ = strings.Cut(value, " #")
		value, _, _ = strings.Cut(value, "\t#")
		return strings.TrimSpace(value), rest, nil
	}
	end := 1
	for ; end < len(quoted) && quoted[end] != quoted[0]; end++ {
		if quoted[end] == '\\' && quoted[0] == '"' {
			end++
		}
	}
	if end >= len(quoted) {
		return "", "", errors.New("its quote is not closed")
	}
	value = quoted[1:end]
	if quoted[0] == '"' {
		escaped := strings.NewReplacer("\n", `\n`, "\r", `\r`, "\t", `\t`).Replace(quoted[:end+1])
		if json.Unmarshal([]byte(escaped), &value) != nil {
			return "", "", errors.New("within double quotes a backslash escapes as in JSON")
		}
	}
	tail, rest, _ := strings.Cut(quoted[end+1:], "\n")
	if tail = strings.TrimSpace(tail); tail != "" && tail[0] != '#' {
		return "", "", errors.New("text follows its closing quote")
	}
	return value, rest, nil
}
