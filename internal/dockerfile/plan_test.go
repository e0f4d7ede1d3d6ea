package dockerfile

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

func planOf(text string) (*Plan, error) {
	return New([]byte(text), Options{Arch: "amd64", Args: map[string]string{"GIVEN": "outside", "HTTP_PROXY": "proxy"},
		Image: func(name string) (*v1.ConfigFile, error) {
			if name == "missing" {
				return nil, errors.New("no such image")
			}
			return &v1.ConfigFile{Config: v1.Config{Env: []string{"PATH=/bin"}, Cmd: []string{"sh"}}}, nil
		}})
}

func mustPlan(t *testing.T, text string) *Plan {
	t.Helper()
	p, err := planOf(text)
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return p
}

func TestSteps(t *testing.T) {
	for text, want := range map[string]string{
		"RUN echo $A": "Args:[/bin/sh -c echo $A] Env:[PATH=/bin] Proxy:[HTTP_PROXY=proxy] Dir:/",
		"ARG GLOBAL GIVEN=no UNSET TARGETARCH A=1 B=$A\nENV A=2\nRUN x":         "Env:[PATH=/bin A=2 B=1 GIVEN=outside GLOBAL=g TARGETARCH=amd64]",
		"ENV GIVEN=a UNSET=b\nFROM first\nARG GIVEN UNSET\nENV C=$GIVEN\nRUN x": "Env:[PATH=/bin GIVEN=outside UNSET=b C=outside]",
		"ARG V=1.2.3\nENV W=${V//./_}\nRUN x":                                   "W=1_2_3",
		"ARG A=1\nFROM first\nRUN x":                                            "Env:[PATH=/bin A=1]",
		"ARG A=1\nFROM base\nRUN x":                                             "Env:[PATH=/bin]",
		"SHELL [\"bash\", \"-c\"]\nRUN <<-E\n\ta\n\tb\nE":                       "Args:[bash -c a\nb\n]",
		"RUN cat <<A >x && cat <<'B'\n1\nA\n2\nB":                               "-c cat <<A >x && cat <<'B'\n1\nA\n2\nB]",
		"RUN <<E\n#!/bin/awk\nE":                                                "Data:#!/bin/awk\n Mode:493",
		"RUN --mount=type=secret,id=a x":                                        "Type:secret Target:/run/secrets/a ",
		"RUN --mount=type=secret,id=a,env=A x":                                  "Target: From:-1 Source: ReadOnly:true ID:a Env:A",
		"WORKDIR /a\nRUN --mount=target=. x":                                    "Type:bind Target:/a From:-1 Source:/ ReadOnly:true",
		"WORKDIR /a\nUSER app\nWORKDIR b":                                       "{Path:/a/b User:app}",
		"WORKDIR /a\nCOPY x ${GLOBAL:-.}":                                       "Dest:/a/ ",
		"COPY <<A <<'B' /\n\"$PATH\"\nA\n$PATH\nB":                              "Inline:[{Name:A Data:\"/bin\"\n} {Name:B Data:$PATH\n}]",
		"ADD https://example.test/a.tar /":                                      "Unpack:false",
		"ONBUILD ADD a.tar /\nFROM first":                                       "Unpack:true",
	} {
		p := mustPlan(t, "ARG GLOBAL=g\nFROM base AS first\n"+text)
		steps := p.Stages[len(p.Stages)-1].Steps
		last := steps[len(steps)-1]
		if got := fmt.Sprintf("%+v %+v %+v", last.Run, last.Copy, last.Mkdir); !strings.Contains(got, want) {
			t.Errorf("%q:\ngot  %q\nwant %q", text, got, want)
		}
	}
}

const stagedFile = `# syntax=docker/dockerfile:1.4
FROM --platform=$BUILDPLATFORM base AS build
ENV ONLY=here
RUN <<E
make
E
FROM missing AS unused
FROM base
COPY --from=BUILD /a /a
ENV A=1 PORTS="80-81 53/UDP"
ENV A=2 \
    B=$A
EXPOSE $PORTS
ENTRYPOINT ['app']
`

func TestStagesAndConfiguration(t *testing.T) {
	p := mustPlan(t, stagedFile)
	if len(p.Stages) != 3 || p.Stages[0].Image != "base" || p.Stages[2].Base != 0 || p.Stages[2].Steps[0].Copy.From != 1 || p.Stages[2].Steps[0].Line != 9 {
		t.Errorf("%d stages, and the last is %+v", len(p.Stages), p.Stages[len(p.Stages)-1])
	}
	want := v1.Config{
		Env: []string{"PATH=/bin", "A=2", "PORTS=80-81 53/UDP", "B=1"}, Entrypoint: []string{"/bin/sh", "-c", "['app']"},
		ExposedPorts: map[string]struct{}{"80/tcp": {}, "81/tcp": {}, "53/udp": {}},
	}
	if !reflect.DeepEqual(p.Config.Config, want) {
		t.Errorf("configuration = %+v", p.Config.Config)
	}
	if len(p.Warnings) != 2 || !strings.Contains(p.Warnings[0], ":14: this is not a JSON list") || !strings.Contains(p.Warnings[1], "GIVEN") {
		t.Errorf("warnings = %q", p.Warnings)
	}
	if !reflect.DeepEqual(p, mustPlan(t, "\ufeff"+strings.ReplaceAll(stagedFile, "\n", "\r\n"))) {
		t.Error("the file gives another plan when Windows has saved it")
	}
}

var mistakes = map[string]string{
	"":                                 "Dockerfile:1: file with no instructions",
	"FROM a\nRUN <<E\nE ":              "no spaces around it",
	"ARG A":                            "has no FROM",
	"RUN x":                            ":1: only ARG",
	"# syntax=other/thing\nFROM a":     ":1: the syntax",
	"FROM a:$TAG":                      ":1: a:$TAG expands",
	"FROM --platform=linux/arm64 a":    ":1: this node builds for linux/amd64",
	"\nFROM missing AS a\nFROM a":      "Dockerfile:2: no such image",
	"FROM a\nCOPPY a b":                ":2: unknown instruction: COPPY (did you mean COPY?)",
	"FROM a\nCOPY\u00a0a b":            "U+00A0",
	"FROM a\nRUN <<E\nx":               ":2: unterminated heredoc",
	"FROM a\nRUN --network=host x":     ":2: a build is confined",
	"FROM a\nRUN --mount=type=cache x": ":2: the mount needs a target",
	"FROM a AS b\nCOPY --from=b a b":   ":2: the stage b needs itself",
	"FROM a\nCOPY --from=7 a b":        ":2: there is no stage 7",
	"FROM a\nCOPY --from=missing a b":  ":2: missing is not a stage",
	"FROM a\nCOPY --chmod=999 a b":     ":2: --chmod=999",
	"FROM a\nADD git@example.test:a b": ":2: ADD of a git repository",
	"FROM a\nEXPOSE 70000":             `:2: "70000" is out of range`,
	"FROM a\nENV A=" + strings.Repeat("x", 4000) + "\nENV B=${A//x/$A}": "expand to more than",
	"FROM a\n" + strings.Repeat("ENV A=x$A$A\n", 60):                    "expand to more than",
}

func TestMistakes(t *testing.T) {
	for text, want := range mistakes {
		if _, err := planOf(text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.80q: %v, want %q", text, err, want)
		}
	}
	if err := Check([]byte(stagedFile), Options{Target: "x"}); !strings.HasSuffix(fmt.Sprint(err), "build, unused") {
		t.Errorf("an unknown target: %v", err)
	}
}

func TestMode(t *testing.T) {
	for chmod, want := range map[string][2]uint32{"4755": {0o4755, 0o4755}, "+x": {0o771, 0o771}, "u=rwX,go=rX": {0o644, 0o755}, "g-w": {0o640, 0o640}} {
		for i, isDir := range []bool{false, true} {
			if got, err := (&Copy{Chmod: chmod}).Mode(0o660, isDir); got != want[i] {
				t.Errorf("%s gives %o (%v), want %o", chmod, got, err, want[i])
			}
		}
	}
}

func FuzzPlan(f *testing.F) {
	f.Add(stagedFile)
	for text := range mistakes {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := planOf(text)
		for i := 0; err == nil && i < len(p.Stages); i++ {
			if p.Stages[i].Base >= i {
				t.Errorf("stage %d comes before its base", i)
			}
		}
	})
}
