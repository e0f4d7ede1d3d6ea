package kinds

// This file finds the texts of an object in which a secret may be.

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// Secret is a value that is sealed in exported files, and that no plan shows.
type Secret string

// SealedPrefix begins a value that only the cluster can read.
const SealedPrefix = "sealed:"

// IsSealed reports whether a text begins with an encrypted value.
func IsSealed(text string) bool { return strings.HasPrefix(text, SealedPrefix) }

// sealedStart is SealedPrefix with the header of age, which no other text has by chance.
const sealedStart = SealedPrefix + "YWdlLWVuY3J5cHRpb24"

// SealedValues matches the encrypted values within a text.
var SealedValues = lazy.Regexp(sealedStart + `[\w-]*`)

// HasSealed reports whether an encrypted value is anywhere in a text.
func HasSealed(text string) bool { return strings.Contains(text, sealedStart) }

func hasSealedValues(job *model.Job) bool {
	encoded, _ := job.MarshalMsg(nil) // proposing it reports an error
	return bytes.Contains(encoded, []byte(sealedStart))
}

// WithoutSealed returns a job with a short word in the place of each sealed value, so that it can be checked before it is opened.
func WithoutSealed(job *model.Job) *model.Job {
	if !hasSealedValues(job) {
		return job
	}
	job = job.Copy()
	_ = ReplaceValues(KindJob, job, func(v Value) (string, error) { return SealedValues().ReplaceAllString(v.Text, "sealed"), nil }) // it does not fail
	return job
}

// CheckOpened refuses a job whose tasks would get an encrypted text in the place of its value.
func CheckOpened(job *model.Job) error {
	if hasSealedValues(job) {
		return model.Errorf(model.CodeInvalid, "the job has a sealed value. Only steppe plan and apply open that, "+
			"if the file with the set block is among theirs, and only in variables, commands, templates, tags, meta and the like")
	}
	return nil
}

// Value is a text of an object that is a secret, or may have one within it. The words of a command are one text, with
// apps.WordBreak between them.
type Value struct {
	// Name is the text's key, if it is in a map.
	Name, Text string
	// Program is what runs the text, if that has its arguments.
	Program string
	// IsSecret is set for a Secret, and IsVariable for a variable of a task.
	IsSecret, IsVariable bool
}

// Replacer returns the text that takes the place of a Value's.
type Replacer func(Value) (string, error)

// ReplaceValues passes each Value of a job, or of an object of a kind, through replace. Errors name its place.
func ReplaceValues(kind string, spec any, replace Replacer) error {
	if kind == KindJob {
		return replaceTexts(reflect.ValueOf(spec), Value{}, replace)
	}
	return Named(kind).Block().replaceValues(reflect.ValueOf(spec).Elem(), replace)
}

func (b *Block) replaceValues(body reflect.Value, replace Replacer) error {
	for _, a := range b.Attributes {
		field := body.FieldByIndex(a.index)
		if a.Secret || a.Mixed {
			if err := replaceTexts(field, Value{IsSecret: a.Secret}, replace); err != nil {
				return fmt.Errorf("%s: %w", a.Name, err)
			}
		}
		for _, inner := range a.bodies(field) {
			if err := a.Block.replaceValues(inner, replace); err != nil {
				return err
			}
		}
	}
	return nil
}

// freeTexts are the fields of a job that may have secrets. The others name things, or refer to them.
var freeTexts = strings.Fields("Env Config Meta CanaryMeta Tags CanaryTags Command Args Path Header Body EmbeddedTmpl " +
	"GetterSource GetterOptions GetterHeaders MatchHeaders RequestHeaders Users BeforeBackup Parameters")

// identifies reports whether the key of a map in a job has a value that is read before the job is opened.
func identifies(key string) bool {
	return key == "image" || strings.HasPrefix(key, "steppe.") && key != apps.MetaRelease
}

func holdsStructs(t reflect.Type) bool {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	return t.Kind() == reflect.Struct
}

// replaceTexts passes all texts within v through replace, as values like the given one.
func replaceTexts(v reflect.Value, like Value, replace Replacer) (err error) {
	if v.IsZero() {
		return nil
	}
	switch v.Kind() {
	case reflect.String:
		like.Text = v.String()
		if like.Text, err = replace(like); err == nil {
			v.SetString(like.Text)
		}
	case reflect.Pointer:
		return replaceTexts(v.Elem(), like, replace)
	case reflect.Interface:
		inner, err := replacedCopy(v.Elem(), like, replace)
		v.Set(inner)
		return err
	case reflect.Slice:
		return replaceInList(v, like, replace)
	case reflect.Map:
		for key, element := range v.Seq2() {
			if like.Name = key.String(); !like.IsSecret && identifies(like.Name) {
				continue
			}
			like.Program = programOf(v, like.Name)
			if element, err = replacedCopy(element, like, replace); err != nil {
				return fmt.Errorf("%s: %w", like.Name, err)
			}
			v.SetMapIndex(key, element)
		}
	case reflect.Struct:
		for field, inner := range v.Fields() {
			if err == nil && (slices.Contains(freeTexts, field.Name) || field.IsExported() && holdsStructs(field.Type)) {
				err = replaceTexts(inner, Value{IsVariable: field.Name == "Env", Program: programOf(v, field.Name)}, replace)
			}
		}
	}
	return err
}

// programOf returns the command beside a part of a map or struct, if that part has its arguments.
func programOf(whole reflect.Value, part string) string {
	if whole.Kind() == reflect.Struct && part == "Args" {
		return fmt.Sprint(whole.FieldByName("Command"))
	}
	if whole.Kind() == reflect.Map && part == "args" {
		config, _ := whole.Interface().(map[string]any)
		command, _ := config["command"].(string)
		return command
	}
	return ""
}

// replacedCopy is replaceTexts for a value that cannot be changed in its place.
func replacedCopy(v reflect.Value, like Value, replace Replacer) (reflect.Value, error) {
	own := reflect.New(v.Type()).Elem()
	own.Set(v)
	return own, replaceTexts(own, like, replace)
}

// replaceInList takes a list of words as one text, because an option says what the word after it is.
func replaceInList(list reflect.Value, like Value, replace Replacer) (err error) {
	var words []string
	for _, element := range list.Seq2() {
		if word, isWord := element.Interface().(string); isWord && !strings.Contains(word, apps.WordBreak) {
			words = append(words, word)
		}
	}
	if len(words) == 0 || len(words) < list.Len() {
		for i := 0; i < list.Len() && err == nil; i++ {
			err = replaceTexts(list.Index(i), like, replace)
		}
		return err
	}
	like.Text = strings.Join(words, apps.WordBreak)
	text, err := replace(like)
	if err != nil {
		return err
	}
	if words = strings.Split(text, apps.WordBreak); len(words) != list.Len() {
		return model.Errorf(model.CodeInvalid, "a word of a list cannot have a zero byte")
	}
	for i, word := range words {
		list.Index(i).Set(reflect.ValueOf(word))
	}
	return nil
}

// variables are those that are stored as text, in the two attributes of a block.
type variables struct {
	ordinary *map[string]string
	plain    *map[string]Secret
}

func variablesOf(spec any) (all []variables) {
	switch spec := spec.(type) {
	case *Database:
		all = []variables{{&spec.Env, &spec.PlainEnv}}
	case *App:
		all = []variables{{&spec.Env, &spec.PlainEnv}, {&spec.PreviewEnv, &spec.PlainPreviewEnv}}
		for _, s := range spec.Services {
			all = append(all, variables{&s.Env, &s.PlainEnv})
		}
	}
	return all
}

func looksSecret(name, value string) bool {
	return apps.LooksSecret(name, value) && apps.IsSecret(name, value)
}

// checkVariables refuses to store as text what looks like a secret, unless the block asks for that.
func checkVariables(spec any) error {
	for _, v := range variablesOf(spec) {
		for _, name := range seq.SortedKeys(*v.ordinary) {
			if _, isTwice := (*v.plain)[name]; isTwice {
				return fmt.Errorf("%.40q is in env and in plain_env: keep one", name)
			}
			if looksSecret(name, (*v.ordinary)[name]) {
				return fmt.Errorf("%.40q looks like a secret, and everybody who may read the app would see it: "+
					"move it from env to secrets, or to plain_env if it is none", name)
			}
		}
	}
	return nil
}

// JoinVariables moves an object's plain_env into its env, as the cluster has it.
func JoinVariables(spec any) {
	for _, v := range variablesOf(spec) {
		for name, value := range *v.plain {
			seq.Put(v.ordinary, name, string(value))
		}
		*v.plain = nil
	}
}

// SplitVariables is the reverse of JoinVariables.
func SplitVariables(spec any) {
	for _, v := range variablesOf(spec) {
		*v.ordinary = maps.Clone(*v.ordinary)
		for name, value := range *v.ordinary {
			if looksSecret(name, value) {
				seq.Put(v.plain, name, Secret(value))
				delete(*v.ordinary, name)
			}
		}
	}
}
