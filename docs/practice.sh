# A practice cluster in ~/hf for the examples in these docs. In bash, as root:
#
#   . docs/practice.sh
#
# It configures nodes a to d on ports 7701 to 7704, starts a, and selects the
# client profile "practice". To clean up, run "down" for each running node, then
# "holdfast config remove practice" and "rm -r ~/hf".

# up NODE starts a node and waits until it serves requests.
up() {
  : > ~/hf/$1.log
  holdfast start --data ~/hf/$1 2> ~/hf/$1.log &
  echo $! > ~/hf/$1.pid
  until grep -q 'serves at' ~/hf/$1.log; do
    kill -0 $! 2>/dev/null || { cat ~/hf/$1.log >&2; return 1; }
    sleep 0.2
  done
}

# down NODE [SIGNAL] stops a node and waits until it has exited.
down() {
  kill -${2:-TERM} $(cat ~/hf/$1.pid)
  while kill -0 $(cat ~/hf/$1.pid) 2>/dev/null; do sleep 0.1; done
}

# add NODE joins a node to the cluster and starts it.
add() { holdfast token create --role node | holdfast join --data ~/hf/$1 --join-token-file - && up $1; }

# tolerates N waits until the cluster tolerates the failure of N voters.
tolerates() { until holdfast cluster status | grep "failure of $1 voter"; do sleep 0.2; done; }

# node_id NODE prints a node's ID. A worker-only node must have been started.
node_id() {
  if [ -e ~/hf/$1/identity ]; then
    sed -n 's/.*"node_id":"\([^"]*\)".*/\1/p' ~/hf/$1/identity
  else
    sed -n 's/^holdfast: node \([^ ]*\) serves at.*/\1/p' ~/hf/$1.log
  fi
}

mkdir ~/hf || return
port=7701
for n in a b c d; do
  mkdir ~/hf/$n
  printf 'name: %s\nlisten: 127.0.0.1:%s\n' $n $port > ~/hf/$n/config.yaml
  port=$((port + 1))
done

holdfast init --data ~/hf/a --admin-token-out ~/hf/admin.token
up a
holdfast config set practice --addr 127.0.0.1:7701,127.0.0.1:7702,127.0.0.1:7703,127.0.0.1:7704 \
  --ca-cert ~/hf/a/ca.crt --token-file ~/hf/admin.token
holdfast config use practice

if [ "$(id -u)" != 0 ]; then
  echo "warning: the practice cluster cannot run tasks without root. Clean up as the top of practice.sh says, and start again in a root shell." >&2
fi
