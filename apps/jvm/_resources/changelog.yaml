databaseChangeLog:
  - changeSet:
      id: notes
      author: scenario
      changes:
        - createTable:
            tableName: note
            columns:
              - column: {name: id, type: integer, autoIncrement: true, constraints: {primaryKey: true}}
              - column: {name: text, type: varchar(40), constraints: {nullable: false}}
              - column: {name: unused, type: boolean}
        - createIndex: {tableName: note, indexName: by_text, columns: [column: {name: text}]}
  - changeSet:
      id: times
      author: scenario
      preConditions:
        - columnExists: {tableName: note, columnName: unused}
        - indexExists: {tableName: note, indexName: by_text}
      changes:
        - dropColumn: {tableName: note, columnName: unused}
        - addColumn: {tableName: note, columns: [column: {name: written, type: bigint}]}
