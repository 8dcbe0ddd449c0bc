-- Room, in the Android example, checks these when it opens. A token may not write them.
-- The hash is in the TodoDatabase_Impl.kt that Room generates.
CREATE TABLE room_master_table(id INTEGER PRIMARY KEY, identity_hash TEXT);
INSERT INTO room_master_table VALUES (42, '0984aaaf12efba06e8dd8473bf44256c');
PRAGMA user_version = 1;
