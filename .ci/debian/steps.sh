# Sourced by the scripts that ./boot runs. Each defines its steps and diagnose as functions.
mountpoint -q /run/vm || { echo "this runs only in a VM: see make help" >&2; exit 2; }

# run_steps STEP... goes on after a failure, because an emulated run takes minutes.
run_steps() {
  local step began status failed=()
  for step; do
    began=$SECONDS
    (set -euxo pipefail; "$step") >"/run/vm/$step.log" 2>&1 # as a condition, it would ignore set -e
    status=$?
    if [ $status = 0 ]; then
      echo "ok   $step ($((SECONDS - began)) s)"
      continue
    fi
    failed+=("$step")
    echo "FAIL $step ($((SECONDS - began)) s)"
    tail -n 40 "/run/vm/$step.log"
    diagnose 2>&1 | cat
  done
  [ ${#failed[@]} = 0 ] || { echo "FAIL: ${failed[*]}"; exit 1; }
  echo PASS
}

holdfast() { timeout 120 holdfast "$@"; }

# within SECONDS COMMAND... repeats a command until it succeeds.
within() {
  local deadline=$((SECONDS + $1))
  until "${@:2}"; do
    [ $SECONDS -lt $deadline ] || return 1
    sleep 1
  done
}

# prints TEXT COMMAND... succeeds if the command does, and prints exactly that.
prints() {
  local output
  output=$("${@:2}") && [ "$output" = "$1" ]
}

import_busybox() {
  mkdir -p /run/image/bin
  cp /bin/busybox /run/image/bin
  chroot /run/image /bin/busybox --install -s /bin
  tar -C /run/image -c . | holdfast image import - --name busybox:local
}
