import app.cash.sqldelight.core.SqlDelightCompilationUnit;
import app.cash.sqldelight.core.SqlDelightDatabaseName;
import app.cash.sqldelight.core.SqlDelightDatabaseProperties;
import app.cash.sqldelight.core.SqlDelightEnvironment;
import app.cash.sqldelight.core.SqlDelightSourceFolder;
import app.cash.sqldelight.dialect.api.SqlDelightDialect;
import java.io.File;
import java.util.List;
import java.util.ServiceLoader;
import java.util.Set;

/** Runs SQLDelight's generator without Gradle: `Generate SOURCES OUTPUT`. */
public class Generate {
    record Unit(String getName, Set<SqlDelightSourceFolder> getSourceFolders, File getOutputDirectoryFile)
            implements SqlDelightCompilationUnit {}

    record Properties(File getRootDirectory, List<SqlDelightCompilationUnit> getCompilationUnits)
            implements SqlDelightDatabaseProperties {
        public String getPackageName() { return "shop"; }
        public String getClassName() { return "Database"; }
        public List<SqlDelightDatabaseName> getDependencies() { return List.of(); }
        public boolean getDeriveSchemaFromMigrations() { return false; }
        public boolean getTreatNullAsUnknownForEquality() { return false; }
        public boolean getGenerateAsync() { return false; }
        public boolean getExpandSelectStar() { return true; }
    }

    public static void main(String[] args) {
        var sources = new File(args[0]);
        var unit = new Unit("main", Set.of(), new File(args[1]));
        var dialect = ServiceLoader.load(SqlDelightDialect.class).findFirst().orElseThrow();
        var environment = new SqlDelightEnvironment(
                new Properties(sources, List.of(unit)), unit, false, dialect, "scenario", List.of(sources), List.of());
        var status = environment.generateSqlDelightFiles(line -> kotlin.Unit.INSTANCE);
        if (status instanceof SqlDelightEnvironment.CompilationStatus.Failure failure) {
            failure.getErrors().forEach(System.err::println);
            System.exit(1);
        }
        System.exit(0);
    }
}
