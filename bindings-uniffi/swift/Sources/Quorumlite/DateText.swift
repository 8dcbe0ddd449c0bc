import Foundation

/// The stored form of a `Date` (docs/guides/types.md).
///
/// Foundation's formatters do not fit: they keep only milliseconds, and unlike SQLite they use the
/// Julian calendar before 1582.
enum DateText {
    private static let microsecondsPerDay: Int64 = 86_400_000_000
    /// `Date` counts from this day.
    private static let referenceDay = Day(year: 2001, month: 1, day: 1).number
    private static let dayCount = Day(year: 10_000, month: 1, day: 1).number

    /// Returns nil if `date` is not a number.
    static func format(_ date: Date) -> String? {
        guard let total = microseconds(of: date) else { return nil }
        let day = Day(number: total / microsecondsPerDay)
        let (seconds, fraction) = (total % microsecondsPerDay)
            .quotientAndRemainder(dividingBy: 1_000_000)
        let calendar = [padded(day.year, 4), padded(day.month, 2), padded(day.day, 2)]
        let clock = [seconds / 3600, seconds / 60 % 60, seconds % 60].map { padded($0, 2) }
        let whole = "\(calendar.joined(separator: "-")) \(clock.joined(separator: ":"))"
        if fraction == 0 { return whole }
        if fraction.isMultiple(of: 1000) { return "\(whole).\(padded(fraction / 1000, 3))" }
        return "\(whole).\(padded(fraction, 6))"
    }

    /// Reads `YYYY-MM-DD`, optionally with a time after a space or `T`, and then an offset.
    static func parse(_ text: String) -> Date? {
        var reader = Reader(rest: Substring(text).utf8)
        guard let day = reader.day() else { return nil }
        var seconds = (day.number - referenceDay) * 86_400
        var fraction = 0.0
        if reader.skip(" ") || reader.skip("T") {
            guard let time = reader.time(), let offset = reader.offset() else { return nil }
            seconds += time.seconds - offset
            fraction = time.fraction
        }
        guard reader.rest.isEmpty else { return nil }
        return Date(timeIntervalSinceReferenceDate: Double(seconds) + fraction)
    }

    /// The time since the start of the year 0, limited to the end of the year 9999.
    private static func microseconds(of date: Date) -> Int64? {
        if date.timeIntervalSinceReferenceDate.isNaN { return nil }
        // This limit is beyond those years, and prevents an overflow.
        let seconds = min(max(date.timeIntervalSinceReferenceDate, -1e12), 1e12)
        let whole = seconds.rounded(.down)
        let fraction = Int64(((seconds - whole) * 1e6).rounded())
        let total = referenceDay * microsecondsPerDay + Int64(whole) * 1_000_000 + fraction
        return min(max(total, 0), dayCount * microsecondsPerDay - 1)
    }

    private static func padded(_ number: Int64, _ width: Int) -> String {
        let digits = String(number)
        return String(repeating: "0", count: width - digits.utf8.count) + digits
    }
}

/// A day of the Gregorian calendar, from the year 0 on.
private struct Day {
    var year: Int64
    var month: Int64
    var day: Int64

    var daysInMonth: Int64 {
        switch month {
        case 2: Day.daysBefore(year + 1) - Day.daysBefore(year) == 366 ? 29 : 28
        case 4, 6, 9, 11: 30
        default: 31
        }
    }

    /// The days since 0000-01-01.
    var number: Int64 {
        let earlierMonths = (1..<month).map { Day(year: year, month: $0, day: 1).daysInMonth }
        return Day.daysBefore(year) + earlierMonths.reduce(0, +) + day - 1
    }

    static func daysBefore(_ year: Int64) -> Int64 {
        func multiples(of period: Int64) -> Int64 { (year + period - 1) / period }
        let leapYears = multiples(of: 4) - multiples(of: 100) + multiples(of: 400)
        return year * 365 + leapYears
    }
}

extension Day {
    init(number: Int64) {
        self.init(year: number / 366, month: 1, day: 1)
        while Day.daysBefore(year + 1) <= number { year += 1 }
        day += number - Day.daysBefore(year)
        while day > daysInMonth {
            day -= daysInMonth
            month += 1
        }
    }
}

/// Consumes the parts of an ISO 8601 text. Each method returns nil if its part is malformed.
private struct Reader {
    var rest: Substring.UTF8View

    mutating func day() -> Day? {
        guard let year = number(digits: 4, in: 0...9999), skip("-"),
            let month = number(digits: 2, in: 1...12), skip("-"),
            let dayOfMonth = number(digits: 2, in: 1...31)
        else { return nil }
        let day = Day(year: year, month: month, day: dayOfMonth)
        return dayOfMonth <= day.daysInMonth ? day : nil
    }

    /// `HH:MM`, `HH:MM:SS` or `HH:MM:SS.F`, as the time since midnight.
    mutating func time() -> (seconds: Int64, fraction: Double)? {
        guard let hour = number(digits: 2, in: 0...23), skip(":"),
            let minute = number(digits: 2, in: 0...59),
            let second = skip(":") ? number(digits: 2, in: 0...59) : 0,
            let fraction = skip(".") ? fraction() : 0
        else { return nil }
        return (hour * 3600 + minute * 60 + second, fraction)
    }

    /// Nothing, `Z`, `+HH`, `+HHMM` or `+HH:MM`, as the seconds ahead of UTC.
    mutating func offset() -> Int64? {
        if rest.isEmpty || skip("Z") { return 0 }
        let isBehind = skip("-")
        guard isBehind || skip("+"), let hours = number(digits: 2, in: 0...23) else { return nil }
        let hasMinutes = skip(":") || !rest.isEmpty
        guard let minutes = hasMinutes ? number(digits: 2, in: 0...59) : 0 else { return nil }
        let seconds = hours * 3600 + minutes * 60
        return isBehind ? -seconds : seconds
    }

    /// Consumes `character` if it is next, and returns whether it was.
    mutating func skip(_ character: Unicode.Scalar) -> Bool {
        guard rest.first == UInt8(ascii: character) else { return false }
        rest = rest.dropFirst()
        return true
    }

    private mutating func fraction() -> Double? {
        let text = digits(atMost: rest.count)
        return text.isEmpty ? nil : Double("0." + text)
    }

    private mutating func number(digits count: Int, in range: ClosedRange<Int64>) -> Int64? {
        let text = digits(atMost: count)
        guard text.utf8.count == count, let number = Int64(text) else { return nil }
        return range.contains(number) ? number : nil
    }

    private mutating func digits(atMost count: Int) -> String {
        let found = rest.prefix(count).prefix { (UInt8(ascii: "0")...UInt8(ascii: "9")) ~= $0 }
        rest = rest[found.endIndex...]
        return String(decoding: found, as: UTF8.self)
    }
}
