package deploy

import (
	"bytes"
	"errors"

	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/envfile"
)

// readEnvFiles returns the values of some files. A later one overrides those before it, and may refer to their values.
func readEnvFiles(names ...string) (map[string]string, error) {
	values := map[string]string{}
	var text []byte
	linesBefore := 0
	for _, name := range names {
		data, err := apply.ReadEnvFile(name)
		if err != nil {
			return nil, err
		}
		text = append(append(text, data...), '\n')
		parsed, err := envfile.ParseAlone(text)
		if at, ok := errors.AsType[*envfile.Error](err); ok {
			at.Line -= linesBefore
		}
		switch {
		case err == nil:
			values = parsed
		case !errors.Is(err, envfile.ErrEmpty):
			return nil, invalid("%s, %v", name, err)
		}
		linesBefore = bytes.Count(text, []byte("\n"))
	}
	return values, nil
}
