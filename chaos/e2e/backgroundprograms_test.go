//go:build gvisor

package e2e

// pythonHelper begins the file h.py, in which work computes for some seconds.
const pythonHelper = `cat >h.py <<'P'
import signal,time,sys
def work(s):
    t=time.time()
    while time.time()-t<s: pass
`

// backgroundPrograms leave a process behind. No rule serves them all: the loser of a race needs a kill,
// and a job without "wait" needs time.
//
// For each runtime, the first mark is the outcome with --kill-background, and the second that with --await-background.
// A plus is the result that the author wants, a minus is another result or a failed task, and a tilde is either, depending on timing.
var backgroundPrograms = []struct {
	name           string
	native, gvisor string
	check          string // a shell command that succeeds on the wanted result
	script         string
}{
	{"tee", "++", "++", hasLines("o/r", 1000),
		`exec > >(tee o/r) 2>&1; seq 1000`},
	{"gzip-sub", "++", "++", hasLines("o/r.gz", 300000),
		`seq 300000 > >(sort -n | gzip >o/r.gz)`},
	{"arg-sub", "++", "++", hasLines("o/r.gz", 300000),
		`seq 300000 >/tmp/i; cp /tmp/i >(sort -n | gzip >o/r.gz)`},
	{"tee-two", "++", "++", hasLines("o/r", 300000),
		`seq 300000 | tee >(sort -n >o/r) >(md5sum >o/m) >/dev/null`},
	{"sub-then-mv", "++", "++", hasLines("o/r.gz", 300000),
		`seq 300000 > >(sort -n >/tmp/t; gzip </tmp/t >o/r.gz)`},
	{"sub-sort-closed", "++", "++", hasLines("o/r", 600000),
		`seq 600000 > >(exec sort -n -o o/r)`},
	{"sub-sort|gzip-closed", "++", "++", hasLines("o/r.gz", 600000),
		`seq 600000 > >(sort -n | gzip -9 >o/r.gz); sleep 0.1`},
	{"fifo-gzip", "++", "++", hasLines("o/r.gz", 300000),
		`mkfifo f; gzip <f >o/r.gz & seq 300000 >f`},
	{"fifo-sort-arg", "~+", "~+", hasLines("o/r", 600000),
		`mkfifo f; sort -n f >o/r & seq 600000 >f`},
	{"fifo-python", "~+", "~+", hasLines("o/r", 1000),
		pythonHelper + `d=open("f").read(); work(.7); open("o/r","w").write(d)
P
mkfifo f; python3 h.py & seq 1000 >f`},
	{"fifo-cat|sort", "++", "++", hasLines("o/r", 600000),
		`mkfifo f; cat f | sort -n >o/r & seq 600000 >f`},
	{"fifo-then-index", "~+", "~+", hasLines("o/r", 600000),
		`mkfifo f; (cat f >/tmp/t; sort -n /tmp/t >o/r) & seq 600000 >f`},
	{"py-popen", "++", "++", hasLines("o/r", 400000),
		`python3 -c 'import subprocess as s; p=s.Popen("sort -n >o/r",shell=True,stdin=-1); p.stdin.write(b"1\n2\n"*200000); p.stdin.close()'`},
	{"node-spawn", "~+", "~+", holdsLine("a"),
		`node -e 'const p=require("child_process").spawn("sh",["-c","cat >/tmp/t; seq 600000 >/tmp/u; sort -n /tmp/u >/dev/null; cp /tmp/t o/r"]); p.stdin.end("a\n",()=>process.exit())'`},
	{"stamp-loop", "++", "++", hasLines("o/r", 60),
		`exec > >(while read l; do echo "$(date +%s) $l"; done >o/r); seq 60`},
	{"tee+monitor", "++", "++", hasLines("o/r", 1000),
		`exec > >(sort -n >o/r); (while sleep 1; do :; done) & seq 1000`},
	{"gzip&", "~+", "~+", hasLines("o/r.gz", 1000000),
		`seq 1000000 >o/r; gzip o/r &`},
	{"throttle-last", "~+", "~+", hasLines("o/r", 300000),
		`seq 300000 >/tmp/i; for i in 1 2 3; do sort -n /tmp/i >o/r & ((i%2)) || wait; done`},
	{"pipe-while-wait", "~+", "~+", hasLines("o/r", 400000),
		`seq 400000 >/tmp/i; echo r | while read n; do sort -n /tmp/i >o/$n & done; wait`},
	{"tail-f", "~-", "~-", hasLines("o/r", 1000),
		`touch log; tail -s 0.1 -f log >o/r & sleep 0.5; seq 1000 >>log`},
	{"tail-pid", "~+", "~+", hasLines("stdout", 100000),
		`touch log; tail -s 0.1 --pid $$ -f log & sleep 0.5; seq 100000 >>log`},
	{"small-cp&", "~+", "~+", holdsLine("a"),
		`echo a >x; cp x o/r &`},
	{"term-bash", "++", "++", holdsLine("last"),
		`(trap 'sleep 0.05; echo last >o/r' TERM; sleep 60 & : >ready; wait) & until [ -e ready ]; do sleep 0.05; done; kill $!`},
	{"term-py", "++", "++", holdsLine("last"),
		pythonHelper + `signal.signal(15,lambda *a: sys.exit())
try: open("ready","w"); time.sleep(60)
finally: work(.5); open("o/r","w").write("last")
P
python3 h.py & until [ -e ready ]; do sleep 0.05; done; sleep 1; kill $!`},
	{"term-py-busy", "-+", "-+", holdsLine("last"),
		pythonHelper + `signal.signal(15,lambda *a: sys.exit())
try: open("ready","w"); work(60)
finally: work(.5); open("o/r","w").write("last")
P
python3 h.py & until [ -e ready ]; do sleep 0.05; done; sleep 1; kill $!`},
	{"int-py", "-+", "~+", holdsLine("last"),
		pythonHelper + `signal.signal(2,signal.default_int_handler)
try: open("ready","w"); time.sleep(60)
except KeyboardInterrupt: work(.5); open("o/r","w").write("last")
P
python3 h.py & until [ -e ready ]; do sleep 0.05; done; kill -INT $!`},
	{"stopfile", "~+", "++", holdsLine("last"),
		`: >o/r; (: >ready; until [ -e stop ]; do sleep 0.1; done; echo last >o/r) & until [ -e ready ]; do sleep 0.05; done; sleep .25; : >stop`},
	{"stopfile-quiet", "~~", "~~", holdsLine("last"),
		pythonHelper + `import os
open("ready","w")
while not os.path.exists("stop"): time.sleep(.1)
open("o/r","w").write("last")
P
exec >log 2>&1; echo first >o/r; python3 h.py & until [ -e ready ]; do sleep 0.05; done; sleep .25; : >stop`},
	{"race", "+-", "~-", holdsLine("fast"),
		`(echo fast >o/r) & (end=$((${EPOCHREALTIME/./}+2000000)); while ((${EPOCHREALTIME/./}<end)); do :; done; echo slow >o/r) & wait -n`},
	{"race-timeout", "~-", "~-", holdsLine("fast"),
		`(sleep .3; echo fast >o/r) & timeout 60 bash -c 'end=$((SECONDS+3)); while ((SECONDS<end)); do date >/dev/null; done; echo slow >o/r' & wait -n`},
	{"race-pipe", "--", "--", holdsLine("fast"),
		`(sleep .3; echo fast >o/r) & echo p | (read p; end=$((${EPOCHREALTIME/./}+2000000)); while ((${EPOCHREALTIME/./}<end)); do :; done; echo slow >o/r) & wait -n`},
	{"race-heredoc", "--", "--", holdsLine("fast"),
		`(sleep .3; echo fast >o/r) & (read p; end=$((${EPOCHREALTIME/./}+2000000)); while ((${EPOCHREALTIME/./}<end)); do :; done; echo slow >o/r) <<<p & wait -n`},
	{"ticks", "+-", "--", fewTicksFollow,
		`(while sleep 0.1; do echo tick; done) & sleep 0.55; echo result`},
	{"ticks+server", "--", "--", fewTicksFollow,
		pythonHelper + `signal.signal(15,lambda *a: sys.exit()); open("ready","w"); time.sleep(60)
P
python3 h.py & until [ -e ready ]; do sleep 0.05; done; (while sleep 0.1; do echo tick; done) & sleep 0.55; echo result`},
	{"cleanup-trap", "++", "++", holdsLine("a"),
		`(trap 'rm o/r' EXIT; : >ready; sleep 60) & until [ -e ready ]; do sleep 0.05; done; echo a >o/r`},
	{"idle-server", "++", "++", holdsLine("a"),
		`python3 -m http.server -b 127.0.0.1 8000 & sleep 2; echo a >o/r`},
}
