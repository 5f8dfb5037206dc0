//! Matches Redis's glob patterns (`util.c: stringmatchlen`), for PSUBSCRIBE, SENTINEL RESET and CONFIG GET.
//!
//! Matching works on bytes. `*` matches any sequence and `?` any byte; `[abc]`, `[a-z]` and `[^...]` are sets; `\x` is a literal.
//! Redis's recursion takes exponential time on patterns like `*a*a*a*b`. This matcher backtracks only to the last `*`, which
//! can consume anything that an earlier one could. Its time is bounded by the pattern's length times the text's.

/// True when the whole text matches.
#[must_use]
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    run(pattern, text, false)
}

/// Like `matches`, but ignores ASCII case.
#[must_use]
pub fn matches_ignoring_case(pattern: &[u8], text: &[u8]) -> bool {
    run(pattern, text, true)
}

fn run(mut pattern: &[u8], mut text: &[u8], ignore_case: bool) -> bool {
    // The backtracking point: the pattern after the last `*`, and the text at which it was last tried.
    let mut retry: Option<(&[u8], &[u8])> = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            if rest.is_empty() {
                return true;
            }
            retry = Some((rest, text));
            pattern = rest;
            continue;
        }
        if pattern.is_empty() && text.is_empty() {
            return true;
        }
        if let Some(rest) = text
            .first()
            .and_then(|byte| match_byte(pattern, *byte, ignore_case))
        {
            pattern = rest;
            text = text.get(1..).unwrap_or_default();
            continue;
        }
        match retry {
            Some((after_star, [_, later @ ..])) => {
                retry = Some((after_star, later));
                (pattern, text) = (after_star, later);
            }
            _ => return false,
        }
    }
}

/// Matches one byte against the pattern's first element, and returns the rest of the pattern on success.
fn match_byte(pattern: &[u8], byte: u8, ignore_case: bool) -> Option<&[u8]> {
    let same = |wanted: u8| {
        if ignore_case {
            wanted.eq_ignore_ascii_case(&byte)
        } else {
            wanted == byte
        }
    };
    match pattern {
        [] => None,
        [b'?', rest @ ..] => Some(rest),
        [b'[', set @ ..] => {
            let (member, rest) = set_member(set, byte, ignore_case);
            member.then_some(rest)
        }
        [b'\\', wanted, rest @ ..] | [wanted, rest @ ..] => same(*wanted).then_some(rest),
    }
}

/// Matches a byte against a set whose `[` was consumed, and also returns the pattern after its `]`. An unclosed set
/// ends with the pattern, and `]` always closes it, as in Redis.
fn set_member(mut set: &[u8], byte: u8, ignore_case: bool) -> (bool, &[u8]) {
    let fold = |byte: u8| {
        if ignore_case {
            byte.to_ascii_lowercase()
        } else {
            byte
        }
    };
    let byte = fold(byte);
    let mut member = false;
    let mut negated = false;
    if let [b'^', rest @ ..] = set {
        negated = true;
        set = rest;
    }
    loop {
        match set {
            [] => break,
            [b']', rest @ ..] => {
                set = rest;
                break;
            }
            [b'\\', wanted, rest @ ..] => {
                member |= fold(*wanted) == byte;
                set = rest;
            }
            [first, b'-', last, rest @ ..] => {
                let (low, high) = (fold(*first.min(last)), fold(*first.max(last)));
                member |= (low..=high).contains(&byte);
                set = rest;
            }
            [wanted, rest @ ..] => {
                member |= fold(*wanted) == byte;
                set = rest;
            }
        }
    }
    (member != negated, set)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        let cases: &[(&str, &str, bool)] = &[
            ("", "", true),
            ("", "a", false),
            ("*", "", true),
            ("*", "+switch-master", true),
            ("[-+]sdown", "+sdown", true),
            ("[-+]sdown", "-sdown", true),
            ("[-+]sdown", "sdown", false),
            ("+s*", "+slave", true),
            ("?slave", "+slave", true),
            ("?slave", "slave", false),
            ("h[ae]llo", "hello", true),
            ("h[^e]llo", "hello", false),
            ("h[^e]llo", "hallo", true),
            ("h[a-c]llo", "hbllo", true),
            ("h[c-a]llo", "hbllo", true),
            ("h[a-c]llo", "hdllo", false),
            (r"\*", "*", true),
            (r"\*", "a", false),
            (r"[\]]", "]", true),
            (r"[\-a]", "-", true),
            ("[]a]", "a]", false),
            ("[", "a", false),
            ("[a", "a", true),
            ("[^a", "b", true),
            (r"a\", r"a\", true),
            ("a*b*c", "aXbYbZc", true),
            ("a*b*c", "aXbYbZ", false),
            ("**a**", "bab", true),
            ("*?", "", false),
            ("my*", "My", false),
        ];
        for (pattern, text, expected) in cases {
            assert_eq!(
                matches(pattern.as_bytes(), text.as_bytes()),
                *expected,
                "{pattern} {text}"
            );
        }
        assert!(matches_ignoring_case(b"SENTINEL-*", b"sentinel-User"));
        assert!(matches_ignoring_case(b"[A-C]", b"b"));
    }

    #[test]
    fn pathological_patterns_take_bounded_time() {
        let pattern = "*a".repeat(2000) + "b";
        assert!(!matches(pattern.as_bytes(), "a".repeat(20_000).as_bytes()));
    }

    /// The recursive definition, for small inputs.
    fn reference(pattern: &[u8], text: &[u8]) -> bool {
        match pattern {
            [] => text.is_empty(),
            [b'*', rest @ ..] => (0..=text.len()).any(|skip| reference(rest, &text[skip..])),
            _ => match text {
                [byte, later @ ..] => {
                    match_byte(pattern, *byte, false).is_some_and(|rest| reference(rest, later))
                }
                [] => false,
            },
        }
    }

    proptest! {
        #[test]
        fn agrees_with_the_definition(pattern in r"[ab*?\[\]^\\-]{0,10}", text in "[ab-]{0,8}") {
            prop_assert_eq!(
                matches(pattern.as_bytes(), text.as_bytes()),
                reference(pattern.as_bytes(), text.as_bytes())
            );
        }

        #[test]
        fn bytes_never_panic(pattern: Vec<u8>, text: Vec<u8>) {
            let _ = matches(&pattern, &text);
        }
    }
}
