#!/bin/bash
# launch.sh SHELL DIR runs the script of the call in DIR. It succeeds if that has written its return code.
shell=$1 inputs=$2/inputs execution=$2/execution started=$2/started
declare -A given
while IFS= read -rd '' file; do given[$file]=1; done < <(find "$inputs" -print0 2>/dev/null)
: >"$started"

# The script does not wait for the processes that write stdout and stderr. They hold this pipe until they end.
mkfifo "$2/running" || exit
exec 9<>"$2/running"
exec 8<"$2/running"
"$shell" "$execution/script" 8<&-
exec 9>&-
read -rt 10 -u 8
cd "$execution" && [ -s rc ] || exit

# Links to unchanged inputs would be stored as copies. They are listed instead, and made again beside Cromwell.
linked=() names=()
while IFS= read -rd '' file; do linked+=("$file"); done < <(find "$inputs" -type f -links +1 -print0 2>/dev/null)
while IFS= read -rd '' name; do
  target=$(readlink -f "$name" 2>/dev/null) || continue
  for file in "${linked[@]}"; do
    if [ "$name" -ef "$file" ]; then
      target=$file
      break
    fi
  done
  if [[ ${given[$target]} && $target -ot $started && -z $(find "$target" -newer "$started") ]]; then
    printf '%s\0.%s\0' "$name" "${target#"$inputs"}" >>.holdfast-links || exit
    names+=("$name")
  fi
done < <(find . \( -type l -o -type f -links +1 \) -print0 2>/dev/null)
for name in "${names[@]}"; do rm -f "$name" || exit; done
