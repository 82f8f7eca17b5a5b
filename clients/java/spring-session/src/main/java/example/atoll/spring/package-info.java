/** Stores the sessions of Spring Session in Atoll, and configures that in Spring Boot 3 and 4. */
package example.atoll.spring;
