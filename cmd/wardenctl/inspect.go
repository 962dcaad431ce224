package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"warden"
	"warden/dockerview"
)

// inspecting returns the action of an inspect command. The action looks up each reference
// separately, and prints the objects that it finds even if others are missing. facts are the lines
// that --pretty prints.
func inspecting(c *cli, format *string, view func(ctx context.Context, d *daemon, reference string) (dockerview.Object, error), facts ...fact) action {
	return inspectingAll(c, format, func(ctx context.Context, d *daemon, ref string) ([]dockerview.Object, error) {
		o, err := view(ctx, d, ref)
		return []dockerview.Object{o}, err
	}, facts...)
}

// inspectingAll is like inspecting, for references that can name several objects.
func inspectingAll(c *cli, format *string, view func(ctx context.Context, d *daemon, reference string) ([]dockerview.Object, error), facts ...fact) action {
	return func(ctx context.Context, d *daemon, args []string) error {
		var found []dockerview.Object
		err := c.each(args, func(ref string) (string, error) {
			o, err := view(ctx, d, ref)
			if err == nil {
				found = append(found, o...)
			}
			return "", err
		})
		if printErr := writeObjects(c.stdout, found, *format, facts...); printErr != nil {
			return printErr
		}
		return err
	}
}

func formatFlag(cmd *cobra.Command, format *string) {
	cmd.Flags().StringVarP(format, "format", "f", "", "format the output with a Go `TEMPLATE`, such as \"{{.ID}}\", or as \"json\"")
}

// writeObjects prints the objects as an indented JSON array, or by the template in format. The
// format "json" prints one object per line, and "pretty" prints the facts if there are any. Errors:
// CodeUsage.
func writeObjects(w io.Writer, objects []dockerview.Object, format string, facts ...fact) error {
	if format == prettyFormat && len(facts) > 0 {
		return writeFacts(w, objects, facts)
	}
	if format == "" {
		if objects == nil {
			objects = []dockerview.Object{}
		}
		var b bytes.Buffer
		enc := json.NewEncoder(&b)
		enc.SetEscapeHTML(false)
		enc.SetIndent("", "    ")
		if err := enc.Encode(objects); err != nil {
			return warden.Errorf(warden.CodeInternal, "writing JSON", "%w", err)
		}
		_, err := w.Write(b.Bytes())
		return writeFailed(err)
	}
	if format == "json" {
		for _, o := range objects {
			text, err := dockerview.JSON(o)
			if err != nil {
				return warden.Errorf(warden.CodeInternal, "writing JSON", "%w", err)
			}
			fmt.Fprintln(w, text)
		}
		return nil
	}
	tmpl, err := parseTemplate(unescape(format))
	if err != nil {
		return err
	}
	for _, o := range objects {
		var out bytes.Buffer
		if err := tmpl.Execute(&out, o.Plain()); err != nil {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "executing --format", "%s", templateReason(err)),
				"run the command without --format to see all fields")
		}
		if _, err := fmt.Fprintln(w, cleanLines(out.String())); err != nil {
			return writeFailed(err)
		}
	}
	return nil
}

// writeObject prints one object as indented JSON.
func writeObject(w io.Writer, o dockerview.Object) error {
	text, err := dockerview.JSON(o)
	if err != nil {
		return warden.Errorf(warden.CodeInternal, "writing JSON", "%w", err)
	}
	var b bytes.Buffer
	if err := json.Indent(&b, []byte(text), "", "    "); err != nil {
		return warden.Errorf(warden.CodeInternal, "writing JSON", "%w", err)
	}
	b.WriteByte('\n')
	_, err = w.Write(b.Bytes())
	return writeFailed(err)
}
