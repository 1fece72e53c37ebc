# Turns new mount and PID namespaces into a host that runs sshd. Every change
# goes to an overlay or a tmpfs that only this host sees.
# Arguments: the host's directory, the unpacked packages, "systemd" or "".
set -eu
[ $$ = 1 ]
dir=$1 packages=$2
for tree in etc usr; do
  mkdir "$dir/$tree" "$dir/$tree.work"
  mount -t overlay overlay -o "lowerdir=$packages/$tree:/$tree,upperdir=$dir/$tree,workdir=$dir/$tree.work" /$tree
done
for tree in /run /var /home; do mount -t tmpfs -o mode=755 tmpfs $tree; done
mkdir -p /run/sshd /var/lib /var/log /etc/sysctl.d
mkdir -m 1777 /var/tmp
rm -f /usr/local/bin/holdfast /etc/systemd/system/holdfast.service /etc/sysctl.d/90-holdfast.conf
: >/etc/sysctl.d/90-holdfast.conf # keeps deploy away from the shared kernel's settings

printf '%s:x:%s:0::/home:/bin/sh\n' root 0 sshd 100 ops 1000 typist 1001 >/etc/passwd
printf '%s:%s:20000::::::\n' root '*' ops '*' typist "$(openssl passwd -6 typed-secret)" >/etc/shadow
printf 'Defaults logfile=/var/log/sudo,loglinelen=0\nops ALL=NOPASSWD: ALL\ntypist ALL=ALL\n' >/etc/sudoers
echo "127.0.0.1 localhost $(uname -n)" >/etc/hosts
install -m 644 "$dir/../id.pub" /etc/authorized_keys

if [ "$3" = systemd ]; then # a stand-in that runs the unit's ExecStart
  mkdir -p /run/systemd/system
  cat >/usr/local/sbin/systemctl <<'END'
#!/bin/sh
umask 022
for unit; do :; done # the last argument
pid=/run/$unit.unit.pid
[ "$unit" != holdfast ] || pid=/run/unit.pid
alive() { [ -f $pid ] && kill -0 "$(cat $pid)" 2>/dev/null; }
case $1 in
show) if alive; then cat $pid; else echo 0; fi ;;
enable) alive || { setsid $(sed -n "s/%i/${unit#*@}/g; s/^ExecStart=//p" "/etc/systemd/system/${unit%%[0-9]*}.service") >>/var/log/$unit.log 2>&1 & echo $! >$pid; } ;;
stop) ! alive || kill "$(cat $pid)"; while alive; do sleep 0.1; done ;;
esac
END
  chmod 755 /usr/local/sbin/systemctl
fi

cat >"$dir/sshd_config" <<END
HostKey $dir/key
AuthorizedKeysFile /etc/authorized_keys
PasswordAuthentication no
Subsystem sftp internal-sftp
END
exec /usr/sbin/sshd -D -f "$dir/sshd_config" -E "$dir/sshd.log"
