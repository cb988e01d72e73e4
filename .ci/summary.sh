# shellcheck shell=bash disable=SC2154 # .ci/run sets the variables.
# The end of a run's output. It is often all that is kept of a long log, so it shows each failure again.

# How many tests may fail, and then pass when they are repeated.
most_flaky=2

# The lines of a log that name a failure or its cause, or else its last lines.
show_causes() { # FILE
  local causes
  # The cause of a panic is on the next line, and that of a failure in Python on a line with the exception's name.
  # The last two patterns add the values of a failed `assert_eq!`, crashes, and the failures of Go, Node.js, Maven and pytest.
  causes=$(sed -En -e '/^thread .* panicked/{N;p;d;}' \
    -e '/^(FAILED|FAIL:|failed:|not repeated:|error|[A-Za-z_.]+Error\b)|\.\.\. FAILED$/{p;d;}' \
    -e '/^ *(left:|right:|--- FAIL|not ok|\[ERROR\]  |panic:|fatal error:)|DATA RACE|BUG REPORT START/{p;d;}' \
    -e '/^(E  |[^ ]+\.py:[0-9]+: )/p' "$1")
  awk '!seen[$0]++ { print "  " substr($0, 1, 300) }' <<<"${causes:-$(tail -n 10 "$1")}"
}

# Each record has a test's name, and then the output of its first attempt.
flaky_records() { # STAGE
  compgen -G "$flaky/$1/*.log"
}

# Fails if a stage has failed or has no result, or if too many tests were flaky.
summarize() { # STAGE...
  local stage seconds status verdict record failed=() records=()
  echo
  for stage; do
    read -r _ seconds status < <(grep "^$stage " "$results") || seconds=0 status=none
    verdict=passed
    while read -r record; do
      records+=("$record")
      verdict=FLAKY
    done < <(flaky_records "$stage")
    [ "$status" = 0 ] || failed+=("$stage") verdict=FAILED
    printf '%-18s %5d s  %s\n' "$stage" "$seconds" "$verdict"
  done
  printf '%-18s %5d s  seed %s\n' total "$SECONDS" "$REDIS_LOCK_SEED"
  [ -z "$not_isolated" ] || printf '\n%s\n' "$not_isolated"
  for record in "${records[@]}"; do
    printf '\nFLAKY %s\nIt passed when repeated. Find the cause of its first failure, which is in %s:\n' "$(head -n 1 "$record")" "$record"
    show_causes "$record"
  done
  for stage in "${failed[@]}"; do
    printf '\n%s failed. Repeat it with: %s %s\n' "$stage" "$repeat" "$stage"
    show_causes "$logs/$stage.log"
  done
  if [ ${#records[@]} -gt "$most_flaky" ]; then
    printf '\nFAILED: %s tests were flaky, and at most %s may be.\n' "${#records[@]}" "$most_flaky"
    return 1
  fi
  [ ${#failed[@]} -eq 0 ]
}
