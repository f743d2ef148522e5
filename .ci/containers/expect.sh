# shellcheck shell=bash
# What the scenes share: headings, waiting, and the commands of the manual.

step() { # heading
    heading=$1
    echo "$SECONDS s: $heading"
}

start() { # name of the log, command
    "${@:2}" >>"/var/log/$1.log" 2>&1 &
}

quietly() { # command
    "$@" >>/var/log/commands.log 2>&1
}

within() { # seconds, command
    local deadline=$((SECONDS + $1))
    until "${@:2}" >/var/log/last-try.log 2>&1; do
        if ((SECONDS >= deadline)); then
            echo "not within $1 s: ${*:2}"
            return 1
        fi
        sleep 0.5
    done
}

says() { # text, command
    local output
    output=$("${@:2}" 2>&1) || true
    echo "$output"
    [[ $output == *"$1"* ]]
}

lists() { # members by status such as "2 alive 1 left", command that enters a container
    local found
    found=$("${@:2}" swim members | awk '{print $3}' | sort | uniq -c | xargs)
    echo "$found"
    [[ $found == "$1" ]]
}

# Prints the one block of shell commands in docs/install.md that has these words.
block() { # words
    awk -v words="$1" '
        /^```sh$/ { is_inside = 1; text = ""; next }
        /^```$/ && is_inside { is_inside = 0; if (index(text, words)) { printf "%s", text; found++ } }
        is_inside { text = text $0 "\n" }
        END { if (found != 1) { print found + 0, "blocks have", words > "/dev/stderr"; exit 1 } }
    ' docs/install.md
}

follow() { # words of a block
    local commands
    commands=$(block "$1")
    quietly bash -e -o pipefail -c "$commands"
}

# A key that the manual creates in a clone must be private, and stay out of commits and of the image's sources.
is_kept_secret() { # file
    [[ $(stat --format=%a "$1") == 600 ]]
    git check-ignore --quiet "$1"
    printf 'FROM debian:bookworm-slim\nCOPY . /src\nRUN test -e /src/Cargo.toml -a ! -e /src/%s\n' "$1" >/context.docker
    quietly on 1 docker build --file /context.docker .
}
