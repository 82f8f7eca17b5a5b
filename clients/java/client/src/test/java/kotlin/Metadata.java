package kotlin;

import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;

/** The mark that Kotlin's compiler puts on each class. Here, subclasses inherit it. */
@Inherited
@Retention(RetentionPolicy.RUNTIME)
public @interface Metadata {}
