package model

import "strings"

// TemplatesContain reports whether any of the job's templates contains a substring, such as the quoted path of a variable.
func (j *Job) TemplatesContain(text string) bool {
	for _, g := range j.TaskGroups {
		for _, t := range g.Tasks {
			for _, template := range t.Templates {
				if strings.Contains(template.EmbeddedTmpl, text) {
					return true
				}
			}
		}
	}
	return false
}
