package buildpack

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
)

const processDir = "/cnb/process"

// Process is a process type of an image that buildpacks have made.
type Process struct {
	Type string
	// Entrypoint starts it with the variables that the buildpacks have set for it. Command is what that runs, for a shell.
	Entrypoint, Command string
	// Default is set if the image starts it unless told otherwise, and FromProcfile if a buildpack has read it from that file.
	Default, FromProcfile bool
}

// Processes returns the process types of an image.
func Processes(config *v1.ConfigFile) (all []Process, err error) {
	var label struct {
		Processes []struct {
			Type, BuildpackID string
			Command           words
			Args              []string
			Direct            bool
			Dir               string   `json:"working-dir"`
			Environments      []string `json:"exec-env"`
		}
	}
	if err := readLabel("the image", config, "io.buildpacks.build.metadata", &label); err != nil {
		return nil, err
	}
	for _, p := range label.Processes {
		if !pathElement().MatchString(p.Type) {
			return nil, fmt.Errorf("%.40q cannot name a process", p.Type)
		}
		if len(p.Environments) > 0 && !slices.Contains(p.Environments, "*") && !slices.Contains(p.Environments, "production") {
			continue
		}
		own := Process{Type: p.Type, Entrypoint: path.Join(processDir, p.Type)}
		own.Command = strings.Join(seq.Map(slices.Concat(p.Command, p.Args), hint.Word), " ")
		if !p.Direct && len(p.Args) == 0 { // older buildpacks give a script
			own.Command = strings.Join(p.Command, " ")
		}
		if p.Dir != "" && p.Dir != AppDir {
			own.Command = "cd " + hint.Word(p.Dir) + " && " + own.Command
		}
		own.Default = slices.Equal(config.Config.Entrypoint, []string{own.Entrypoint})
		own.FromProcfile = strings.HasSuffix(p.BuildpackID, "procfile")
		all = append(all, own)
	}
	return all, nil
}

// words is a command, which the label has as a list or as one string.
type words []string

// UnmarshalJSON implements json.Unmarshaler.
func (w *words) UnmarshalJSON(text []byte) error {
	var one string
	if json.Unmarshal(text, &one) == nil {
		*w = words{one}
		return nil
	}
	return json.Unmarshal(text, (*[]string)(w))
}
