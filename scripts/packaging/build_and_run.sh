#!/bin/sh
# The `dust` command of `npm install -g GIT_URL`. Its first start builds the executable. Every start
# then replaces this shell with the executable, so the PID, signals and exit status are the node's.
#
# package.json has no install script that could build it earlier. npm may skip such scripts, and with
# any of them npm 10 and 11 turn a global install from Git into a link to a deleted clone. It has no
# dependencies either, because Deno would add them to deno.lock.

fail() {
  echo "Cannot build Dust: $1" >&2
  exit 1
}

# Stops the build, whose processes form a group of their own where there is setsid.
interrupt() {
  [ -z "$builder" ] || kill -TERM "-$builder" 2>/dev/null || kill -TERM "$builder" 2>/dev/null
  wait
  fail "the build was interrupted; the next start builds again"
}

# Runs a command in the background, because a shell handles no signal during a foreground command.
interruptible() {
  $(command -v setsid) "$@" </dev/null &
  builder=$!
  wait "$builder"
  set -- $?
  builder=
  return "$1"
}

build() {
  command -v "${CC:-cc}" >/dev/null ||
    fail "there is no C compiler \"${CC:-cc}\"; install one, for example with apt-get install gcc libc6-dev"
  command -v npx >/dev/null || fail "npx is not installed; it comes with npm"
  mkdir -p "$folder" 2>/dev/null && [ -w "$folder" ] ||
    fail "neither $package nor $folder is writable; set XDG_CACHE_HOME to a folder that is"
  builder=
  work=
  trap interrupt HUP INT TERM
  # Without flock, concurrent first starts each build, and each renames a complete file into place.
  exec 9>"$folder/.lock"
  if command -v flock >/dev/null && ! flock -n 9; then
    echo "Waiting for another process to build Dust" >&2
    interruptible flock 9
  fi
  [ -s "$folder/dust" ] || compile
  exec 9>&-
  trap - HUP INT TERM EXIT
}

compile() {
  echo "Building Dust for its first start, which takes a minute or two" >&2
  trap 'rm -rf "$work" "$folder/dust.$$"' EXIT
  # Deno does not run TypeScript under node_modules, so the build needs a copy.
  work=$(mktemp -d "${TMPDIR:-/tmp}/dust-build.XXXXXX" 2>/dev/null) ||
    fail "cannot write to ${TMPDIR:-/tmp}; set TMPDIR to a writable folder"
  cp -R "$package/." "$work" || fail "cannot copy the source to $work"
  # On Linux, the launcher needs no download except from the npm registry.
  [ "$(uname)" = Linux ] && kind=--launcher || kind=
  interruptible sh -c 'cd "$0" && exec npx --yes deno@2.9.11 task --quiet compile $1 >/dev/null' \
    "$work" "$kind" || fail "see above"
  mv "$work/dust" "$folder/dust.$$" && sync "$folder/dust.$$" && mv "$folder/dust.$$" "$folder/dust" ||
    fail "cannot write to $folder"
  rm -rf "$work"
}

package=$(command -p readlink -f "$0") || exit
package=${package%/scripts/packaging/*}
# Inside the package, the executable is deleted with it when npm upgrades or uninstalls it.
folder=$package/dist
if [ ! -s "$folder/dust" ] && [ ! -w "$package" ]; then
  # After `sudo npm install -g`, each user has a build for each state of the source.
  checksum=$(command -p find "$package" -type f -exec cat {} + | command -p cksum)
  folder=${XDG_CACHE_HOME:-$HOME/.cache}/dust/${checksum%% *}
fi
[ -s "$folder/dust" ] || build
exec "$folder/dust" "$@"
