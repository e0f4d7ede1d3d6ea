package envsource

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/envfile"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model/apps"
)

// leastSecret is the length below which a value would match ordinary words and numbers.
const leastSecret = 6

// assignment matches a variable that a shell traces, or that a tool quotes from a file.
var assignment = lazy.Regexp(`\b([A-Z][A-Z0-9_]*)=.+`)

// parse reads an env file, or a JSON object. No error has a part of the output, apart from the names of variables.
func parse(output []byte) (values map[string]string, err error) {
	text, err := textfile.Decode("the command's output", output)
	if err != nil {
		return nil, err
	}
	if textfile.IsJSON(text) {
		values, err = parseJSON(bytes.TrimSpace(text))
	} else {
		values, err = parseEnvFile(output)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("the command's output, %w", err)
	case len(values) == 0:
		return nil, errors.New("the command has printed no variable: it must write NAME=value lines, or a JSON object, to standard output")
	}
	return values, nil
}

func parseEnvFile(text []byte) (map[string]string, error) {
	file, err := envfile.Parse(text, envfile.Strict, nil)
	if err != nil {
		return nil, err
	}
	return file.Values, nil
}

func parseJSON(text []byte) (map[string]string, error) {
	var members map[string]json.RawMessage
	if json.Unmarshal(text, &members) != nil { // its error would quote the text
		return nil, errors.New("which begins with {, is not one JSON object")
	}
	values := map[string]string{}
	for name, raw := range members {
		value := string(raw) // a number or a truth value stays as it is written
		switch raw[0] {
		case '{', '[', 'n':
			return nil, fmt.Errorf("member %.40q: it is no string, number or truth value, so print a flat object", name)
		case '"':
			_ = json.Unmarshal(raw, &value) // it is valid
		}
		values[name] = value
	}
	return values, nil
}

// conceal hides in a command's error messages whatever it has printed to standard output, and the secrets of its environment, among
// which are the values of earlier runs.
func conceal(text string, output []byte, environment []string) string {
	parsed, _ := parse(output) // the command has failed, so its output may be anything
	secrets := slices.Collect(maps.Values(parsed))
	for line := range strings.Lines(string(output)) {
		_, value, _ := strings.Cut(line, "=")
		secrets = append(secrets, line, strings.Trim(value, "\"' \r\n"))
	}
	for _, entry := range environment {
		if name, value, _ := strings.Cut(entry, "="); !strings.HasPrefix(name, "NOMAD_") || apps.IsSecret(name, value) {
			secrets = append(secrets, strings.Split(value, "\n")...)
		}
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	for _, secret := range secrets {
		if secret = strings.TrimSpace(secret); len(secret) >= leastSecret {
			text = strings.ReplaceAll(text, secret, "(hidden)")
		}
	}
	return assignment().ReplaceAllString(text, "$1=(hidden)")
}
