# Loads the VFS into the SQLite of the gem sqlite3, before its first connection under `quorumlite run`.

module QuorumliteHook
  LOCK = Mutex.new
  # Only the VFS can open this path.
  PROBE = "/quorumlite-no-folder/quorumlite-vfs-probe"

  def self.load_into(database_class)
    return if @loaded || LOCK.owned?

    LOCK.synchronize do
      next if @loaded

      register(database_class)
      verify(database_class)
      @loaded = true
    end
  end

  def self.register(database_class)
    scratch = database_class.new(":memory:")
    scratch.enable_load_extension(true)
    scratch.load_extension(ENV.fetch("QUORUMLITE_EXTENSION"))
    scratch.close
  rescue StandardError => e
    fail_with(e.message)
  end

  def self.verify(database_class)
    database_class.new(PROBE).close
  rescue StandardError
    fail_with("its SQLite still opens files without the VFS")
  end

  def self.fail_with(reason)
    $stderr.puts "quorumlite: error: the writes of the gem sqlite3 would not be replicated: #{reason}. " \
                 "Use a build that can load SQLite extensions."
    $stderr.flush
    exit!(1)
  end

  ruby2_keywords def initialize(*)
    QuorumliteHook.load_into(::SQLite3::Database)
    super
  end

  # A write with RETURNING commits after its last row. The gem stops at the first, and ignores a
  # failure of the commit. Its get_first_row reads all rows.
  ruby2_keywords def get_first_value(sql, *parameters)
    text = sql.to_s.b
    is_write = !text.match?(/\A\s*select\b/i) && text.match?(/\b(into|update|delete)\b/i)
    return super unless is_write && text.match?(/\breturning\b/i)

    row = get_first_row(sql, parameters)
    row.is_a?(Hash) ? row.values.first : row&.first
  end
end

return unless ENV["QUORUMLITE_VFS"]

if defined?(SQLite3::Database)
  SQLite3::Database.prepend(QuorumliteHook)
else
  name_of = Module.instance_method(:name)
  TracePoint.new(:class) do |trace|
    next unless name_of.bind_call(trace.self) == "SQLite3::Database"

    trace.self.prepend(QuorumliteHook)
    trace.disable
  end.enable
end
