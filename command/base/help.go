package base

import (
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// Usage returns the command's form in one line.
func (c *Command) Usage() string {
	return strings.TrimSpace("steppe " + c.Name + " [options] " + c.Args)
}

// Help returns the command's help text.
func (c *Command) Help() string {
	var b strings.Builder
	own, common := c.lists()
	fmt.Fprintf(&b, "Usage: %s\n\n%s\n", c.Usage(), indent("  ", c.Synopsis+"."))
	fmt.Fprintf(&b, "\nExamples:\n\n%s\n", indent("  ", "  "+strings.ReplaceAll(c.Example, "\n", "\n  ")))
	if c.Long != "" {
		fmt.Fprintf(&b, "\nDescription:\n\n%s\n", indent("  ", c.Long))
	}
	for _, group := range c.grouped(slices.DeleteFunc(own, isSynonym)) {
		writeFlags(&b, group.title+":", group.flags)
	}
	if text := c.foreignHelp(); text != "" {
		fmt.Fprintf(&b, "\n%s\n", indent("  ", text))
	}
	names := seq.Map(common, func(f *flag.Flag) string { return "-" + f.Name })
	fmt.Fprintf(&b, "\nOptions of all commands (see steppe help options):\n\n%s\n", indent("    ", strings.Join(names, ", ")))
	return b.String()
}

// SharedHelp explains the options that all commands of c's kind have.
func (c *Command) SharedHelp() string {
	var b strings.Builder
	_, common := c.lists()
	writeFlags(&b, "Options of all commands that talk to an agent:", common)
	return strings.TrimPrefix(b.String(), "\n")
}

// flagText returns an option's syntax, and its description including the default.
func flagText(f *flag.Flag) (form, usage string) {
	value, usage := flag.UnquoteUsage(f)
	form = "-" + f.Name
	if value != "" {
		form += "=<" + value + ">"
		usage = strings.ToUpper(usage[:1]) + usage[1:] // it may start with the value's name, in lower case
	}
	switch f.DefValue {
	case "", "false", "0", "-1", "0s":
	default:
		if !shared[f.Name] { // the default of a common option comes from the environment
			usage += fmt.Sprintf(" Default: %s.", f.DefValue)
		}
	}
	return form, usage
}

func writeFlags(b *strings.Builder, title string, flags []*flag.Flag) {
	if len(flags) == 0 {
		return
	}
	fmt.Fprintf(b, "\n%s\n\n", title)
	for _, f := range flags {
		form, usage := flagText(f)
		fmt.Fprintf(b, "  %s\n%s\n", form, indent("      ", usage))
	}
}

// helpWidth is where help texts wrap.
const helpWidth = 96

func indent(pad, text string) string { return Wrap(pad, text, helpWidth) }

// Wrap breaks text into lines of at most width columns, and begins each with pad. Lines that begin with a space are not broken.
func Wrap(pad, text string, width int) string {
	var out []string
	for _, para := range strings.Split(text, "\n") {
		if strings.HasPrefix(para, " ") || para == "" {
			out = append(out, strings.TrimRight(pad+para, " "))
			continue
		}
		line := pad
		for _, w := range strings.Fields(para) {
			if len(line)+len(w)+1 > width && line != pad {
				out = append(out, strings.TrimRight(line, " "))
				line = pad
			}
			line += w + " "
		}
		out = append(out, strings.TrimRight(line, " "))
	}
	return strings.Join(out, "\n")
}

// Markdown returns the command's page section of the manual.
func (c *Command) Markdown() string {
	var b strings.Builder
	own, _ := c.lists()
	fmt.Fprintf(&b, "## steppe %s\n\n%s.\n\n    %s\n", c.Name, c.Synopsis, c.Usage())
	if c.Long != "" {
		fmt.Fprintf(&b, "\n%s\n", strings.NewReplacer("\n\n", "\n\n", "\n", "\n\n", "*", `\*`).Replace(c.Long))
	}
	fmt.Fprintf(&b, "\nExample:\n\n    %s\n", strings.ReplaceAll(c.Example, "\n", "\n    "))
	if len(own) > 0 {
		b.WriteString("\n" + optionTable(own))
	}
	if text := c.foreignHelp(); text != "" {
		fmt.Fprintf(&b, "\n%s\n", text)
	}
	return b.String()
}

// OwnMarkdown returns the table of the command's own options.
func (c *Command) OwnMarkdown() string {
	own, _ := c.lists()
	return optionTable(own)
}

// SharedMarkdown returns the table of the options that all commands of c's kind have.
func (c *Command) SharedMarkdown() string {
	_, common := c.lists()
	return optionTable(common)
}

func optionTable(flags []*flag.Flag) string {
	var b strings.Builder
	b.WriteString("| option | meaning |\n|---|---|\n")
	for _, f := range flags {
		form, usage := flagText(f)
		fmt.Fprintf(&b, "| `%s` | %s |\n", form, cell(usage))
	}
	return b.String()
}

// cell makes a text fit a table of Markdown.
func cell(s string) string {
	return strings.NewReplacer("|", `\|`, "<", "&lt;", "\n", " ", "*", `\*`).Replace(s)
}
