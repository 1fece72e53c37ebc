# Sourced by scripts that need programs from conda-forge. `conda PACKAGE` installs one
# into the cache and adds it to the PATH. Descriptor 9 locks the cache until it is closed.
cache=${XDG_CACHE_HOME:-$HOME/.cache}/holdfast
mkdir -p "$cache"
exec 9>"$cache/mcp.lock"
flock 9

conda() {
  local prefix=$cache/conda/${1/=/-}
  if [ ! -e "$prefix/complete" ]; then
    rm -rf "$prefix" # an interrupted installation
    if ! micromamba create -qy -p "$prefix" -c conda-forge "$1" >&2; then
      echo "install $1, or micromamba" >&2
      exit 1
    fi
    touch "$prefix/complete"
  fi
  PATH=$prefix/bin:$PATH
}
