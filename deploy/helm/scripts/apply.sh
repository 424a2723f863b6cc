# Applies the files of this directory through the host's daemon, which may still be starting.
#
#   apply.sh missing     only those of which the fleet has no version
#   apply.sh changed     also those that differ from the version in force
#
# It exits with 2 if the fleet refuses a file.

readonly MAX_WAIT_SECONDS=240
mode=$1

# A user may add entries below the default's comment.
is_placeholder() {
    grep -q '^# This placeholder' "$1" && ! grep -q '^[[:blank:]]*\[\[' "$1"
}

apply() {
    local differences version
    differences=$(weir diff --json "$1") || return
    [[ $differences =~ \"version\":([0-9]+) ]] && version=${BASH_REMATCH[1]}
    if ((version > 0)) && [[ $mode == missing || $differences == *'"changes":[]'* ]]; then
        echo "$1: revision $version stays in force"
    elif is_placeholder "$1" && [[ $differences == *'"change":"removed"'* ]]; then
        echo "$1: the values have only the placeholder, so revision $version stays in force"
    else
        weir apply --expected-version "$version" "$1"
    fi
}

for file in *.toml; do
    until output=$(apply "$file" 2>&1); do
        if [[ $output != "$printed" ]]; then
            echo "$output"
            printed=$output
        elif [[ $output == *'nothing was applied'* || $output == *'the daemon refused'* ]]; then
            # A refusal that is repeated concerns the file.
            exit 2
        fi
        ((SECONDS < MAX_WAIT_SECONDS)) || exit 1
        sleep 1
    done
    echo "$output"
done
