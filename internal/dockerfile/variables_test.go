package dockerfile

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func withVariables(text string) (*Plan, error) {
	const head = "ARG TOKEN\nFROM scratch AS first\nENV PATH=/\n"
	return New([]byte(head+text), Options{Args: map[string]string{"GIVEN": "argument"}, Variables: map[string]Variable{
		"VITE_A": {Value: "public", Always: true}, "MODE": {Value: "fast"}, "GIVEN": {Value: "variable"}, "TOKEN": {Value: "planted", Secret: true},
	}})
}

func TestVariablesReachRun(t *testing.T) {
	for text, want := range map[string]string{
		"":                                "[PATH=/ VITE_A=public]",
		"ARG MODE=slow GIVEN":             "[PATH=/ GIVEN=argument MODE=fast VITE_A=public]",
		"ENV VITE_A=own":                  "[PATH=/ VITE_A=own]",
		"ARG TOKEN\nENV TOKEN=$TOKEN A=1": "[PATH=/ A=1 TOKEN=planted VITE_A=public]",
		"ARG TOKEN\nARG A=x$TOKEN\nFROM first\nENV MODE=$A": "[PATH=/ A=xplanted MODE=xplanted TOKEN=planted VITE_A=public]",
	} {
		p, err := withVariables(text + "\nRUN x")
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if got := fmt.Sprint(p.Stages[len(p.Stages)-1].Steps[0].Run.Env); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
		if stored := fmt.Sprint(p.Config, p.Warnings); strings.Contains(stored, "planted") {
			t.Errorf("%q: the secret is in %s", text, stored)
		}
	}
}

func TestSecretIsStoredNowhere(t *testing.T) {
	for _, text := range []string{
		"LABEL a=$A", "WORKDIR /$A", "USER $A", "ENV $A=1", "EXPOSE $A", "COPY <<E /f\n$A\nE", "ADD https://$A@example.test/a /", "FROM $TOKEN",
	} {
		_, err := withVariables("ARG TOKEN\nENV A=$TOKEN\n" + text)
		if got := fmt.Sprint(err); !strings.Contains(got, "TOKEN is one of the app's secrets") || strings.Contains(got, "planted") {
			t.Errorf("%q: got %s", text, got)
		}
	}
}

func TestImageLacksNoVariable(t *testing.T) {
	const salted = "ARG TOKEN\nENV SALT=$TOKEN\n"
	if _, err := withVariables(salted + "FROM first"); !strings.Contains(fmt.Sprint(err), "Dockerfile:5: ENV SALT would store the secret TOKEN") {
		t.Errorf("got %v", err)
	}
	if _, err := withVariables(salted + "FROM scratch\nCOPY --from=first / /"); err != nil {
		t.Errorf("in an earlier stage: %v", err)
	}
}

func TestArguments(t *testing.T) {
	got, err := Arguments([]byte("ARG B\nFROM a\nARG B A=1\nFROM b\narg C"), Options{})
	if err != nil || !slices.Equal(got, []string{"A", "B", "C"}) {
		t.Errorf("got %v, %v", got, err)
	}
}
