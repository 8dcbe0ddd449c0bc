import org.codehaus.mojo.animal_sniffer.SignatureChecker;
import org.codehaus.mojo.animal_sniffer.logging.PrintWriterLogger;

/** {@code ApiLevel SIGNATURE JAR} fails if the jar uses an API that is not in Animal Sniffer's signature. */
void main(String[] args) throws Exception {
    // These are shipped with the application.
    var ignored = Set.of("io.quorumlite.*", "kotlin.*", "kotlinx.*", "com.sun.jna.*", "androidx.*");
    var checker = new SignatureChecker(new FileInputStream(args[0]), ignored, new PrintWriterLogger(System.err));
    checker.setSourcePath(List.of());
    checker.process(new File(args[1]));
    System.exit(checker.isSignatureBroken() ? 1 : 0);
}
