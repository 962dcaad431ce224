package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// printCommands prints the commands, aliases and flags below root, and ends the program. The result
// type lets a call stand in for root in an expression.
func printCommands(root *cobra.Command) *cobra.Command {
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		path := cmd.CommandPath()
		fmt.Println("command", path)
		for _, alias := range cmd.Aliases {
			fmt.Println("command", cmd.Parent().CommandPath(), alias)
		}
		printFlag := func(f *pflag.Flag) {
			kind := f.Value.Type()
			if f.NoOptDefVal != "" && kind != "bool" {
				kind += " with an optional value"
			}
			fmt.Printf("flag %s --%s: %s\n", path, f.Name, kind)
			if f.Shorthand != "" {
				fmt.Printf("flag %s -%s: --%s\n", path, f.Shorthand, f.Name)
			}
		}
		cmd.InheritedFlags().VisitAll(printFlag)
		cmd.LocalFlags().VisitAll(printFlag)
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(root)
	os.Exit(0)
	return root
}
