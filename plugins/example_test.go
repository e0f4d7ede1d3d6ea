package plugins_test

import (
	"errors"
	"fmt"

	"github.com/steppe-project/steppe/plugins"
)

// A driver's TaskConfigSchema returns a Spec such as this one, for the block config { image = "...", retries = 5 }.
func ExampleSpec() {
	schema := &plugins.Spec{Object: map[string]*plugins.Spec{
		"image":   plugins.Attr("image", "string", true),
		"retries": plugins.WithDefault(plugins.Attr("retries", "number", false), "3"),
	}}
	fmt.Println("image is required:", schema.Object["image"].Attr.Required)
	fmt.Println("retries by default:", *schema.Object["retries"].Default.Default.Literal)
	// Output:
	// image is required: true
	// retries by default: 3
}

// StartTask marks an error that may pass, so that the agent tries the task again. The mark survives wrapping.
func ExampleRecoverable() {
	busy := plugins.Recoverable(errors.New("the registry is busy"))
	err := fmt.Errorf("pulling the image: %w", busy)
	fmt.Println(err)
	fmt.Println(plugins.IsRecoverable(err))
	// Output:
	// pulling the image: the registry is busy
	// true
}
