# Usage: calls.rb SQL. test_single_row.py describes the output.

require "sqlite3"

sql = ARGV[0]
db = SQLite3::Database.new("app.db")
db.execute("PRAGMA foreign_keys = ON")
calls = {
  execute: -> { db.execute(sql)[0][0] },
  get_first_row: -> { db.get_first_row(sql)[0] },
  get_first_value: -> { db.get_first_value(sql) },
}
calls.each do |name, call|
  puts "#{name}: #{call.()}"
rescue SQLite3::Exception => error
  puts "#{name}: #{error.message}"
end
