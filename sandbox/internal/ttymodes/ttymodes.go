// Package ttymodes applies the terminal modes of an SSH client (RFC 4254, section 8).
package ttymodes

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

const (
	modeBytes     = 5 // an opcode and its value
	lastOpcode    = 159
	noCharacter   = 255
	posixDisabled = 0
)

// These are by opcode. A pseudoterminal has no use for speeds and parity.
var (
	characters = map[byte]int{
		1: unix.VINTR, 2: unix.VQUIT, 3: unix.VERASE, 4: unix.VKILL, 5: unix.VEOF, 6: unix.VEOL, 7: unix.VEOL2, 8: unix.VSTART,
		9: unix.VSTOP, 10: unix.VSUSP, 12: unix.VREPRINT, 13: unix.VWERASE, 14: unix.VLNEXT, 18: unix.VDISCARD,
	}
	inputFlags = map[byte]uint32{
		30: unix.IGNPAR, 31: unix.PARMRK, 32: unix.INPCK, 33: unix.ISTRIP, 34: unix.INLCR, 35: unix.IGNCR, 36: unix.ICRNL,
		37: unix.IUCLC, 38: unix.IXON, 39: unix.IXANY, 40: unix.IXOFF, 41: unix.IMAXBEL, 42: unix.IUTF8,
	}
	localFlags = map[byte]uint32{
		50: unix.ISIG, 51: unix.ICANON, 52: unix.XCASE, 53: unix.ECHO, 54: unix.ECHOE, 55: unix.ECHOK, 56: unix.ECHONL,
		57: unix.NOFLSH, 58: unix.TOSTOP, 59: unix.IEXTEN, 60: unix.ECHOCTL, 61: unix.ECHOKE, 62: unix.PENDIN,
	}
	outputFlags = map[byte]uint32{70: unix.OPOST, 71: unix.OLCUC, 72: unix.ONLCR, 73: unix.OCRNL, 74: unix.ONOCR, 75: unix.ONLRET}
)

// Set changes a terminal. It skips the modes that it does not know.
func Set(fd int, modes []byte) error {
	if len(modes) == 0 {
		return nil
	}
	t, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if err != nil {
		return err
	}
	apply(t, modes)
	return unix.IoctlSetTermios(fd, unix.TCSETS, t)
}

func apply(t *unix.Termios, modes []byte) {
	for ; len(modes) >= modeBytes && modes[0] != 0 && modes[0] <= lastOpcode; modes = modes[modeBytes:] {
		opcode, value := modes[0], binary.BigEndian.Uint32(modes[1:])
		if index, ok := characters[opcode]; ok {
			if value == noCharacter {
				value = posixDisabled
			}
			t.Cc[index] = byte(value)
		}
		t.Iflag = with(t.Iflag, inputFlags[opcode], value != 0)
		t.Lflag = with(t.Lflag, localFlags[opcode], value != 0)
		t.Oflag = with(t.Oflag, outputFlags[opcode], value != 0)
	}
}

func with(flags, flag uint32, on bool) uint32 {
	if on {
		return flags | flag
	}
	return flags &^ flag
}
