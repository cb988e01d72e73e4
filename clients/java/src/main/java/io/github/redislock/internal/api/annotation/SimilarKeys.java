package io.github.redislock.internal.api.annotation;

import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.function.BiPredicate;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.IntStream;

/**
 * Tells whether two {@linkplain KeyTemplate#normalize normalized} keys may name the same lock. Only
 * a call could tell for sure, so a match turns a refusal into a warning, and never into silence.
 */
final class SimilarKeys {
    private static final Pattern EXPRESSION = Pattern.compile("#\\{.*?}");
    private static final Pattern PARAMETER = Pattern.compile("#p\\d+");
    private static final Pattern UNKNOWN_PARAMETER = Pattern.compile("#(?!this\\b)\\p{L}");
    private static final Pattern GETTER = Pattern.compile("\\.(?:get|is)(\\p{Lu})");
    private static final Pattern INDEX = Pattern.compile("(?:\\[|\\.get\\()'?(\\w+)'?[])]");

    /**
     * Matches syntax that leaves a key unchanged. The group captures a literal, which must stay.
     */
    private static final Pattern FILLER =
            Pattern.compile("('[^']*')|\\s|\\?(?=\\.)|\\(\\)|\\.toString\\(\\)(?=\\s*})");

    private SimilarKeys() {}

    /**
     * Matches keys whose expressions use the same parameters. A parameter has no known position if
     * its interface was compiled without parameter names, and then matches any other.
     */
    static boolean useSameParameters(String first, String second) {
        return match(
                first,
                second,
                (one, other) ->
                        find(PARAMETER, other).isEmpty() && UNKNOWN_PARAMETER.matcher(other).find()
                                || find(PARAMETER, one).equals(find(PARAMETER, other)));
    }

    /**
     * Matches {@code #order.id} with {@code #order.getId().toString()}, but not with {@code
     * #order.customer}.
     */
    static boolean readSameProperties(String first, String second) {
        return match(first, second, (one, other) -> path(one).equals(path(other)));
    }

    private static boolean match(String first, String second, BiPredicate<String, String> similar) {
        List<String> ones = find(EXPRESSION, first);
        List<String> others = find(EXPRESSION, second);
        return Arrays.equals(EXPRESSION.split(first, -1), EXPRESSION.split(second, -1))
                && IntStream.range(0, ones.size())
                        .allMatch(index -> similar.test(ones.get(index), others.get(index)));
    }

    private static String path(String expression) {
        String bare = FILLER.matcher(expression).replaceAll("$1");
        String dotted = INDEX.matcher(bare).replaceAll(".$1");
        return GETTER.matcher(dotted)
                .replaceAll(getter -> "." + getter.group(1).toLowerCase(Locale.ROOT));
    }

    private static List<String> find(Pattern pattern, String text) {
        return pattern.matcher(text).results().map(MatchResult::group).toList();
    }
}
