package render

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"
)

// MaxBytes bounds a template, its output, and a file that it reads.
const MaxBytes = 4 << 20

const (
	maxActions     = 10_000
	maxNodes       = 100_000
	maxSyntaxDepth = 400
	maxDepth       = 64 // for nested template calls and nested values
	maxSteps       = 1_000_000
	maxValue       = 2 * MaxBytes // limit on the arguments of one function call
	maxMade        = 64 << 20     // limit on the total size of all function results and output
	maxParsed      = 256 << 10    // parsing YAML takes a hundred times its size in memory
	maxLayout      = 200
	maxTime        = 5 * time.Second
	wordBytes      = 16
)

var errLarge = fmt.Errorf("a value is larger than %d MiB or nested deeper than %d", maxValue>>20, maxDepth)

// budget tracks the resources that a rendering has used. Its checks panic at a limit, and text/template turns the
// panic into an error.
type budget struct {
	deadline           time.Time
	steps, depth, made int
}

func (b *budget) step() string {
	b.steps++
	switch {
	case b.steps > maxSteps:
		panic(fmt.Errorf("the template takes more than %d steps", maxSteps))
	case b.made > maxMade:
		panic(fmt.Errorf("the template takes more than %d MiB of memory", maxMade>>20))
	case time.Now().After(b.deadline):
		panic(fmt.Errorf("the template takes longer than %v", maxTime))
	}
	return ""
}

func (b *budget) enter() string {
	b.depth++
	if b.depth > maxDepth {
		panic(fmt.Errorf("templates call each other deeper than %d", maxDepth))
	}
	return b.step()
}

func (b *budget) leave() string { b.depth--; return "" }

func (b *budget) charge(v any) any {
	b.made += size(v)
	b.step()
	return v
}

// room panics if allocating count elements of the given size would exceed maxValue. Call it before allocating a
// result.
func room(count, each int) {
	if each > 0 && count > maxValue/each {
		panic(errLarge)
	}
}

// size estimates the bytes that a value takes when it is printed.
func size(value any) (total int) {
	var add func(v reflect.Value, depth int)
	add = func(v reflect.Value, depth int) {
		total += wordBytes
		switch v.Kind() {
		case reflect.String:
			total += v.Len()
		case reflect.Pointer, reflect.Interface:
			add(v.Elem(), depth)
		case reflect.Slice:
			for i := range v.Len() {
				add(v.Index(i), depth+1)
			}
		case reflect.Struct:
			for i := range v.NumField() {
				add(v.Field(i), depth+1)
			}
		case reflect.Map:
			for k, e := range v.Seq2() {
				add(k, depth+1)
				add(e, depth+1)
			}
		}
		if total > maxValue || depth > maxDepth {
			panic(errLarge)
		}
	}
	add(reflect.ValueOf(value), 0)
	return total
}

// metered wraps a template function, to convert its arguments and count its result against the budget.
func (b *budget) metered(function any) func(...any) (any, error) {
	f := reflect.ValueOf(function)
	t := f.Type()
	fixed := t.NumIn()
	if t.IsVariadic() {
		fixed--
	}
	return func(args ...any) (any, error) {
		if len(args) < fixed || len(args) > fixed && !t.IsVariadic() {
			return nil, fmt.Errorf("it takes %d arguments, not %d", fixed, len(args))
		}
		size(args)
		in := make([]reflect.Value, len(args))
		for i, arg := range args {
			want := t.In(min(i, fixed))
			if i >= fixed {
				want = want.Elem()
			}
			if in[i] = convert(arg, want); !in[i].IsValid() {
				return nil, fmt.Errorf("argument %d is of type %T, not %s", i+1, arg, want)
			}
		}
		out := f.Call(in)
		if len(out) == 2 && !out[1].IsNil() {
			return nil, out[1].Interface().(error)
		}
		return b.charge(out[0].Interface()), nil
	}
}

// convert converts a template argument to the type want. A variable's item converts to its text, and lists convert
// element by element. The result is invalid if there is no conversion.
func convert(arg any, want reflect.Type) reflect.Value {
	if i, ok := arg.(*item); ok {
		arg = i.Value()
	}
	if l, ok := arg.(literal); ok && (want.Kind() == reflect.Int || want.Kind() == reflect.Uint) {
		arg = l.integer()
	}
	switch v := reflect.ValueOf(arg); {
	case arg == nil:
		return reflect.Zero(want)
	case v.Type().AssignableTo(want):
		return v
	case (want.Kind() == reflect.Int || want.Kind() == reflect.Uint) && v.CanConvert(want):
		return v.Convert(want)
	case want.Kind() == reflect.String && (numeric(arg) || v.Kind() == reflect.Bool):
		return reflect.ValueOf(fmt.Sprint(arg)).Convert(want)
	case want.Kind() == reflect.Slice && v.Kind() == reflect.Slice:
		list := reflect.MakeSlice(want, 0, v.Len())
		for _, e := range v.Seq2() {
			if e = convert(e.Interface(), want.Elem()); !e.IsValid() {
				return e
			}
			list = reflect.Append(list, e)
		}
		return list
	}
	if all, ok := arg.(items); ok {
		return convert(all.ItemsMap(), want)
	}
	return reflect.Value{}
}

// output is a writer that collects at most MaxBytes of text.
type output struct {
	*budget
	text strings.Builder
}

func (o *output) Write(p []byte) (int, error) {
	o.made += len(p)
	if o.text.Len()+len(p) > MaxBytes {
		return 0, fmt.Errorf("the output is larger than %d MiB", MaxBytes>>20)
	}
	return o.text.Write(p)
}

// printf is fmt.Sprintf with a size check, because widths and repeated arguments can expand a short format
// enormously.
func printf(format string, args ...any) string {
	room(strings.Count(format, "*"), len(args))
	widest := 0
	number := 0
	inVerb := false
	for _, c := range format {
		if inVerb && c >= '0' && c <= '9' {
			number = min(number*10+int(c-'0'), maxValue)
			widest = max(widest, number)
			continue
		}
		if inVerb && c == '*' {
			for _, arg := range args {
				if v := convert(arg, reflect.TypeFor[int]()); v.IsValid() {
					widest = max(widest, int(v.Int()), -int(v.Int()))
				}
			}
		}
		number = 0
		inVerb = !inVerb && c == '%' || inVerb && strings.ContainsRune("+-# .*[]", c)
	}
	total := 0
	for _, arg := range args {
		padded := 1
		if _, text := arg.(string); !text {
			padded = size(arg) / wordBytes // a format's width applies to each element
		}
		total += size(arg) + padded*min(widest, maxValue)
	}
	room(1+strings.Count(format, "["), total)
	return fmt.Sprintf(format, args...)
}

// reading wraps a parser to replace its error, which could quote a secret. An empty text parses as the zero value.
func reading[T any](what string, parse func(string) (T, error)) func(string) (T, error) {
	return func(text string) (v T, err error) {
		if text == "" {
			return v, nil
		}
		if v, err = parse(text); err != nil {
			err = errors.New("the text is not " + what)
		}
		return v, err
	}
}
