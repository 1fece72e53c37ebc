package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"holdfast/internal/textfile"
)

// PromptLine reads one line, with a prompt on a terminal. It reads no further,
// so a script can answer several prompts through one pipe.
func (a *App) PromptLine(label string, secret bool) (string, error) {
	if a.InTTY {
		fmt.Fprintf(a.Err, "%s: ", label)
		if in, ok := a.In.(*Input); ok && secret {
			defer fmt.Fprintln(a.Err)
			return in.Hidden()
		}
	}
	var line []byte
	for b := []byte{0}; ; line = append(line, b[0]) {
		_, err := io.ReadFull(a.In, b)
		switch end := errors.Is(err, io.EOF); {
		case err != nil && !end:
			return "", err
		case end && len(line) == 0, len(line) > maxSecret:
			return "", Usagef("expected a line on standard input: %s", strings.ToLower(label))
		case (end || b[0] == '\n') && (!utf8.Valid(line) || slices.Contains(line, 0)):
			return "", Usagef("standard input is not UTF-8 text")
		case end || b[0] == '\n':
			return strings.TrimPrefix(strings.TrimSuffix(string(line), "\r"), "\ufeff"), nil
		}
	}
}

func (a *App) PromptPassword(label string, fromStdin bool) (string, error) {
	if !fromStdin && !a.InTTY {
		return "", Usagef("there is no terminal to ask for the password: pass --password-stdin")
	}
	return a.PromptLine(label, true)
}

func (a *App) PromptNewPassword(fromStdin bool) (string, error) {
	password, err := a.PromptPassword("New password", fromStdin)
	if err != nil || !a.InTTY {
		return password, err
	}
	again, err := a.PromptLine("Repeat it", true)
	if err == nil && again != password {
		err = Usagef("the passwords do not match")
	}
	return password, err
}

// ReadLine reads one line of bounded length.
func ReadLine(r io.Reader) (string, error) {
	line, err := bufio.NewReader(textfile.NewReader(io.LimitReader(r, maxSecret))).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", fmt.Errorf("read a token from standard input: %w", err)
	}
	if strings.Contains(line, "\x00") {
		return "", Usagef("standard input: %w", textfile.ErrNUL)
	}
	if line = strings.TrimSpace(line); line == "" {
		return "", Usagef("no token on standard input")
	}
	return line, nil
}

func (a *App) AskPassphrase(twice bool) (string, error) {
	in, ok := a.In.(*Input)
	if !ok || !a.InTTY {
		return "", Usagef("give --passphrase-file, --key-file or HOLDFAST_SNAPSHOT_PASSPHRASE: there is no terminal to prompt on")
	}
	ask := func(prompt string) (string, error) {
		fmt.Fprint(a.Err, prompt)
		defer fmt.Fprintln(a.Err)
		return in.Hidden()
	}
	p, err := ask("Passphrase: ")
	if err != nil || !twice {
		return p, err
	}
	again, err := ask("Again: ")
	if err == nil && p != again {
		err = Usagef("the passphrases do not match")
	}
	return p, err
}
