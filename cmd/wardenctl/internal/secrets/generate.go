package secrets

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/secrets/recipe"
)

// valueSource says where "create" and "rotate" get their value: from a file, or from the leader.
type valueSource struct {
	of       FileKind
	generate bool
	length   uint32
	alphabet string
}

// add completes the command's usage line, and gives the command its arguments. Only the commands
// for secrets get the flags that generate a value.
func (s *valueSource) add(c *cli.Run, cmd *cobra.Command) {
	c.SignFlags(cmd)
	if s.of.Kind != api.Kind_KIND_SECRET {
		cmd.Args = opt.Takes(2, 2)
		return
	}
	cmd.Use += "|--generate"
	cmd.Args = s.check
	c.UnguardedFlag(cmd)
	f := cmd.Flags()
	f.BoolVar(&s.generate, "generate", false, "make a random value that is shown to nobody")
	f.Uint32Var(&s.length, "length", 0, "generate `N` characters")
	f.StringVar(&s.alphabet, "alphabet", "", "generate from this `ALPHABET`: "+recipe.Choices())
}

// check refuses arguments and flags that contradict each other.
func (s *valueSource) check(cmd *cobra.Command, args []string) error {
	given := cmd.Flags().Changed
	switch {
	case !s.generate && (given("length") || given("alphabet")):
		return opt.Usage(cmd, "--length and --alphabet require --generate")
	case !s.generate:
		return opt.Takes(2, 2)(cmd, args)
	case len(args) == 2:
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--generate conflicts with a value from a file or standard input"),
			"give only the name of the secret; --length and --alphabet say what to generate")
	case given("length") && s.length == 0: // In a request, 0 means the default.
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--length cannot be 0"),
			fmt.Sprintf("give a number of characters, such as %d", recipe.DefaultLength))
	}
	return opt.Takes(1, 1)(cmd, args)
}

// read returns either the value, which the caller wipes, or the recipe. what names the value in a
// prompt.
func (s *valueSource) read(c *cli.Run, cmd *cobra.Command, what string, args []string) (data []byte, asked *api.SecretRecipe, err error) {
	if !s.generate {
		data, err = s.of.read(c, cmd.Context(), what, args[1])
		return data, nil, err
	}
	asked = &api.SecretRecipe{Length: s.length}
	if cmd.Flags().Changed("alphabet") {
		asked.Alphabet, err = recipe.ParseAlphabet(s.alphabet)
	}
	return nil, asked, err
}

// known refuses the command if the managers do not support its kind of file, or --generate.
func (s *valueSource) known(ctx context.Context, d *cli.Daemon, command string) error {
	if s.generate {
		return d.Needs(ctx, warden.GenerateVersion, "--generate")
	}
	return s.of.known(ctx, d, command)
}
