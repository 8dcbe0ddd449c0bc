# For the scripts that run a tutorial, the file $guide, and the language page that continues it.
# Needs only sh, awk and the core utilities.
# The word after the language of a block says what is done with it: ```kotlin cluster

language_page=${guide%/*}/../reference/${guide##*getting-started-}

fail() {
    echo "$guide: $1" >&2
    exit 1
}

# blocks MARK: the text of all blocks with that mark, of which there must be one.
blocks() {
    awk -v mark="$1" '
        /^ *```/ { open = !open; wanted = open && $2 == mark; found += wanted; next }
        wanted
        END { exit !found }' "$guide" "$language_page" || fail "no block is marked $1"
}

# api_examples HEADER FILE...: each example in the files' documentation comments, as the body of a function.
# HEADER opens the function, and has %d for its number.
api_examples() {
    header=$1
    shift
    awk -v header="$header" '
        { sub(/^ *(\*|\/\/\/) ?/, "") }
        /^```(kotlin|swift)$/ { printf header "\n", ++found; open = 1; next }
        open && /^```$/ { print "}"; open = 0 }
        open
        END { exit !found }' "$@" || fail "the API documentation has no examples"
}

# only_marks MARK...: no block is left out because nobody has thought of it.
only_marks() {
    awk -v marks=" $* " '
        /^ *```/ && (open = !open) && (NF != 2 || !index(marks, " " $2 " ")) { print FILENAME ":" FNR ": " $0; bad = 1 }
        END { exit bad }' "$guide" "$language_page" >&2 || fail "each block needs one of these marks: $*"
}

# prints LINE... -- COMMAND...: the command succeeds, and prints just these lines.
prints() {
    expected=
    while [ "$1" != -- ]; do
        expected="$expected$1
"
        shift
    done
    shift
    printed=$("$@") || fail "$* failed after it printed: $printed"
    [ "$printed
" = "$expected" ] || fail "$* printed:
$printed
in place of:
$expected"
}

# cluster COMMAND...: runs it with the arguments 1, 2 and 3, until each of them has written and read.
cluster() (
    nodes=
    trap 'kill $nodes 2>/dev/null || :; wait' EXIT
    trap 'exit 1' INT TERM
    for i in 1 2 3; do
        : >"printed-$i"
        "$@" $i >>"printed-$i" 2>&1 &
        nodes="$nodes $!"
    done
    left=600
    for i in 1 2 3; do
        until awk '/^[1-9][0-9]* rows; n[123] leads$/ { found = 1 } END { exit !found }' "printed-$i"; do
            for node in $nodes; do
                kill -0 "$node" 2>/dev/null || fail "a node of the cluster has ended: $(cat printed-?)"
            done
            left=$((left - 1))
            [ $left -gt 0 ] || fail "node $i of the cluster does not get on: $(cat printed-?)"
            sleep 0.2
        done
    done
)
