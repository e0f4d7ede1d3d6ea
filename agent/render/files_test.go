package render

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

// testPod has the variable m, whose item b is binary.
type testPod struct{}

func (testPod) Data(path string) (map[string]string, map[string]bool, error) {
	return map[string]map[string]string{"m": {"A": "1", "b": "Mg==", "c": "3"}}[path], map[string]bool{"b": true}, nil
}

func (testPod) Pod() *model.AllocPod {
	return &model.AllocPod{UID: "u", Labels: map[string]string{"b": "2", "a": "1"}, Annotations: map[string]string{"n": "x"}}
}

func (testPod) Token(name string) string { return map[string]string{"own": "jwt"}[name] }
func (testPod) SetsEnv(name string) bool { return name == "A" }

var instanceExamples = []example{
	{`{{filesOf "m/"}} {{filesOf "m/b"}} {{optionalFilesOf "m/x"}} {{optionalTextsOf "x/"}}`, "map[A:1 b:2 c:3] map[b:2] map[] map[]"},
	{`{{filesOf "m/x"}}{{textsOf "x/"}}`, "item x of variable m, variable x (steppe var put x KEY=VALUE)"},
	{`{{textsOf "m/" | toEnv ""}}{{toFile "f" "0600" "2"}}`, "\"c\"=\"3\"\n\"f\" 600 \"Mg==\"\n"},
	{`{{podLabels}} {{podAnnotations "n"}} {{podUID}} {{identityToken "own"}} {{localPath "a/../b"}}`, "a=\"1\"\nb=\"2\" x u jwt b"},
	{`{{identityToken "other"}}`, "the token of the identity other"},
	{`{{localPath "a/../.."}}`, `a relative path that stays inside its volume and has no colon, in place of "a/../.."`},
}

func TestFiles(t *testing.T) {
	for text, want := range map[string]string{
		`{{toFile "a b" "x"}} {{toFile "a b" ""}}`: "map[a b:{[] -rw-r-----}]",
		`{{toFile "..data" ""}}`:                   "not begin with two dots",
		`{{toFile "/a" ""}}`:                       "must be relative",
		`{{toFile (sprig_repeat 20000 "a/") ""}}`:  "at most 10000",
		`a secret`: "text that toFile did not print",
	} {
		if got := fmt.Sprint(Files(outcome(text, nil), 0o640)); !strings.Contains(got, want) {
			t.Errorf("%s: got %.200s, want %s", text, got, want)
		}
	}
}
